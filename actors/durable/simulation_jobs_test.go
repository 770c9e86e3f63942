package durable

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A workload runs jobs that compete for locks and write under their tokens, and checks what they
// observe. It is safe for concurrent use.
type workload struct {
	rng   *rand.Rand
	trace *trace
	fleet *fleet

	mu      sync.Mutex
	holders map[string]heldLease   // by lock
	tokens  map[string]lease.Token // the highest one granted, by lock
	grants  map[grant]bool
	written map[string]lease.Token // the last acknowledged value, by lock
	sets    int                    // the number that were granted
}

// A heldLease is a lease as its job sees it.
type heldLease interface {
	Lock() string
	Token() lease.Token
	Deadline() time.Time
}

type grant struct {
	lock  string
	token lease.Token
}

// A job describes one goroutine of a workload.
type job struct {
	name    string
	locks   []string
	maxHold time.Duration
}

// valueKey is where each holder of a lock writes its token.
const valueKey = "value"

func newWorkload(rng *rand.Rand, trace *trace, fleet *fleet) *workload {
	return &workload{
		rng:     rng,
		trace:   trace,
		fleet:   fleet,
		holders: map[string]heldLease{},
		tokens:  map[string]lease.Token{},
		grants:  map[grant]bool{},
		written: map[string]lease.Token{},
	}
}

func (w *workload) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return fmt.Sprint(len(w.grants), " grants, ", w.sets, " sets")
}

// run runs the jobs until ctx is done.
func (w *workload) run(ctx context.Context) {
	var running sync.WaitGroup
	for i := range 10 {
		// Slow jobs hold leases across faults and up to the deadline. Fast ones keep the log busy.
		j := job{name: fmt.Sprint("job", i), locks: []string{"slow1", "slow2"}, maxHold: 4 * time.Second}
		if i >= 6 {
			j.locks = []string{"fast1", "fast2", "fast3"}
			j.maxHold = 300 * time.Millisecond
		}
		if i%3 == 0 {
			running.Go(func() { w.runEmbedded(ctx, j) })
		} else {
			running.Go(func() { w.runJob(ctx, j, client.New(w)) })
		}
	}
	for i := range 5 {
		locks := []string{"fast3", "set1", "set2", "set3", "set4"}
		j := job{name: fmt.Sprint("sets", i), locks: locks, maxHold: 300 * time.Millisecond}
		running.Go(func() { w.runSets(ctx, j) })
	}
	running.Go(func() { w.read(ctx) })
	running.Wait()
}

// runEmbedded runs a job with the client of a member's engine. When that stops, it takes another.
func (w *workload) runEmbedded(ctx context.Context, j job) {
	for sleep(ctx, 50*time.Millisecond) {
		m := w.fleet.random()
		if m == nil {
			continue
		}
		ctx, cancel := context.WithCancel(ctx)
		stop := context.AfterFunc(m.parts.ctx, cancel)
		w.runJob(ctx, j, m.engine.Client())
		stop()
		cancel()
	}
}

// RoundTrip implements client.Transport for jobs that outlive members. Like a load balancer, it
// sends each request to any member.
func (w *workload) RoundTrip(ctx context.Context, req *pb.Request) (*pb.Response, error) {
	m := w.fleet.random()
	if m == nil {
		return nil, net.ErrClosed
	}
	resp, err := w.fleet.checker.roundTrip(ctx, m, req)
	if m.disk.isOff() || resp.GetError().GetReason() == pb.Reason_REASON_STOPPED {
		return nil, net.ErrClosed
	}
	return resp, err
}

// runJob runs a job until ctx is done, and closes its client.
func (w *workload) runJob(ctx context.Context, j job, cl *client.Client) {
	defer cl.Close()
	for sleep(ctx, randomDuration(w.rng, 200*time.Millisecond)) {
		ttl := 500*time.Millisecond + randomDuration(w.rng, 6*time.Second)
		session, err := cl.NewSession(ctx, j.name, client.SessionTTL(ttl))
		if err != nil {
			continue
		}
		for session.Err() == nil && sleep(ctx, randomDuration(w.rng, 200*time.Millisecond)) {
			_ = w.useLock(ctx, j, cl, session) // the faults can make it fail
		}
	}
}

// useLock acquires a lock, writes under its token, and may use the lease up to its local deadline.
func (w *workload) useLock(ctx context.Context, j job, cl *client.Client, session *client.Session) error {
	var options []client.Option
	if w.rng.IntN(2) == 0 {
		ttl := 300*time.Millisecond + randomDuration(w.rng, 3*time.Second)
		options = append(options, client.ExpireAfter(ttl))
	}
	lock := pick(w.rng, j.locks...)
	earlier := w.lastToken(lock)
	l, err := session.Acquire(ctx, lock, options...)
	if err != nil {
		return err
	}
	w.recordGrant(l, earlier)

	_ = w.write(ctx, cl, l) // the job holds the lock even if this fails
	end := time.Now().Add(randomDuration(w.rng, j.maxHold))
	for time.Now().Before(end) && isValid(l) && ctx.Err() == nil {
		sleep(ctx, min(time.Until(end), time.Until(l.Deadline())))
	}
	w.recordRelease(l)
	return l.Release(ctx)
}

func isValid(l heldLease) bool { return time.Now().Before(l.Deadline()) }

func (w *workload) lastToken(lock string) lease.Token {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.tokens[lock]
}

// recordGrant checks a new lease. The token earlier was granted before the lease was requested.
func (w *workload) recordGrant(l heldLease, earlier lease.Token) {
	w.mu.Lock()
	defer w.mu.Unlock()
	lock := l.Lock()
	// A response can be so late that the lease has expired, and the next one has been granted.
	if isValid(l) {
		if other := w.holders[lock]; other != nil && isValid(other) {
			w.trace.failf("overlapping leases: token %d of %s was granted %v before the deadline of token %d",
				l.Token(), lock, time.Until(other.Deadline()), other.Token())
		}
		w.holders[lock] = l
		earlier = w.tokens[lock]
	}
	if l.Token() <= earlier || w.grants[grant{lock, l.Token()}] {
		w.trace.failf("repeated token: token %d of %s was granted after token %d", l.Token(), lock, w.tokens[lock])
	}
	w.grants[grant{lock, l.Token()}] = true
	w.tokens[lock] = max(w.tokens[lock], l.Token())
}

// write stores a lease's token under its lock, and records the acknowledgment.
func (w *workload) write(ctx context.Context, cl *client.Client, l *client.Lease) error {
	if err := cl.Write(ctx, l.Lock(), valueKey, fmt.Sprint(int64(l.Token())), l.Token()); err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.written[l.Lock()] = max(w.written[l.Lock()], l.Token())
	return nil
}

func (w *workload) recordRelease(l heldLease) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.holders[l.Lock()] == l {
		delete(w.holders, l.Lock())
	}
}

func (w *workload) acknowledgedWrites() map[string]lease.Token {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.written)
}
