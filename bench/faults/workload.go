//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/bench/internal/harness"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const (
	key = "k"
	// Jobs compete for a few locks. The lock names change with each epoch to keep their histories
	// short, because the cost of checking a history grows faster than its length.
	contendedLocks = 3
	epoch          = 2 * time.Minute

	shortTTL    = 2 * time.Second        // often expires during a fault
	expiringTTL = 300 * time.Millisecond // for jobs that never send a keepalive

	maxWork       = 100 * time.Millisecond // the length of a short job
	maxPause      = time.Second            // between the jobs of one worker
	maxStorePause = 400 * time.Millisecond
	maxBusyPause  = 100 * time.Millisecond
	// soakSlowdown stretches the pauses after the first minute, so that a long run needs little
	// CPU.
	soakSlowdown = 3
)

// A workload is the clients that compete for locks while faults are injected. They record what they
// observe in the history, which is checked at the end.
type workload struct {
	*history
	wg     sync.WaitGroup
	tokens sync.Map     // by lock: a recently granted token
	values atomic.Int64 // the last value written
}

// A jobClient is one kind of client.
type jobClient struct {
	name  string
	start harness.Starter
}

// startWorkload starts one set of clients per member. The JSON clients of a set begin with its
// member, so that every member is used. The other clients choose a member at random.
func startWorkload(ctx context.Context, binary string, cluster *harness.Cluster, h *history) (stop func(), err error) {
	ctx, cancel := context.WithCancel(ctx)
	w := &workload{history: h}
	var clients []*client.Client
	stop = func() {
		cancel()
		w.wg.Wait()
		for _, c := range clients {
			_ = c.Close()
		}
	}

	for i, m := range cluster.Members {
		endpoints := cluster.Endpoints(i)
		goClient, err := client.Dial(ctx, client.Config{Endpoints: endpoints})
		if err != nil {
			stop()
			return nil, err
		}
		clients = append(clients, goClient)
		viaPython, err := w.pythonJobs(ctx, endpoints)
		if err != nil {
			stop()
			return nil, err
		}
		viaJSON := &jsonClient{endpoints: endpoints}

		for _, c := range []jobClient{
			{"Go", harness.GoJobs(goClient)},
			{"Python", viaPython},
			{"JSON", viaJSON.start},
			{"run", harness.RunJobs(binary, endpoints)},
		} {
			h.recordProgress(c.name, 0)
			own := fmt.Sprintf("long/%s/%s", c.name, m.Name)
			w.repeat(ctx, maxPause, func() { w.job(ctx, c, own, harness.DefaultTTL, forever) })
			w.repeat(ctx, maxPause, func() {
				ttl := harness.DefaultTTL
				if rand.N(3) == 0 {
					ttl = shortTTL
				}
				w.job(ctx, c, w.pickLock(), ttl, rand.N(maxWork))
			})
		}

		w.repeat(ctx, 5*maxPause, func() {
			w.job(ctx, jobClient{"JSON", viaJSON.start}, w.pickLock(), expiringTTL, forever)
		})
		w.repeat(ctx, maxStorePause, func() { w.useStore(ctx, goStore{goClient}) })
		w.startModes(ctx, goClient, m.Name)
		// This client never fails over, so it keeps asking a former leader.
		pinned := &jsonClient{endpoints: endpoints[:1]}
		w.repeat(ctx, maxStorePause, func() { w.useStore(ctx, pinned) })
	}

	// These clients make one request after another, quickly enough to use a WebSocket.
	for range 2 {
		busy, err := client.Dial(ctx, client.Config{Endpoints: cluster.Endpoints(0)})
		if err != nil {
			stop()
			return nil, err
		}
		clients = append(clients, busy)
		c := jobClient{"busy Go", harness.GoJobs(busy)}
		h.recordProgress(c.name, 0)
		w.repeat(ctx, maxBusyPause, func() { w.job(ctx, c, fmt.Sprint("busy/", int(w.now()/epoch)), harness.DefaultTTL, 0) })
	}
	return stop, nil
}

// repeat calls f with random pauses until ctx is done.
func (w *workload) repeat(ctx context.Context, maxPause time.Duration, f func()) {
	w.wg.Go(func() {
		for ctx.Err() == nil {
			f()
			pause := rand.N(maxPause)
			if w.now() > time.Minute {
				pause *= soakSlowdown
			}
			harness.Sleep(ctx, pause)
		}
	})
}

func (w *workload) pickLock() string {
	return fmt.Sprintf("contended/%d/%d", w.now()/epoch, rand.N(contendedLocks))
}

// job acquires a lock, and holds it for the given time or until it is lost.
func (w *workload) job(ctx context.Context, c jobClient, lock string, ttl, work time.Duration) {
	began := w.now()
	job, err := c.start(ctx, lock, ttl)
	if err == nil {
		err = w.hold(ctx, c.name, lock, job, began, work)
	}
	if ctx.Err() != nil {
		return
	}
	switch {
	case err == nil:
		w.count("jobs: completed by " + c.name)
		w.recordProgress(c.name, began)
	case ttl != expiringTTL:
		w.recordLoss(c.name, lock, ttl, err)
	case job != nil:
		w.count(expiredJobs)
	}
}

// hold records a job from its grant to its end. It returns an error if the job lost its lock.
func (w *workload) hold(
	ctx context.Context, client, lock string, job harness.Job, began, work time.Duration,
) (err error) {
	token := job.Token()
	granted := w.now()
	w.record(lock, operation{kind: opGrant, token: token}, began, granted)
	w.tokens.Store(lock, token)

	valid := began // the lease did not end before this time
	for {
		now := w.now()
		err = job.Check()
		if err != nil {
			break
		}
		valid = now
		worked := now - granted
		if worked >= work {
			break
		}
		// Long jobs are checked less often.
		pause := min(work, maxWork+worked/10, time.Second)
		if !harness.Sleep(ctx, pause) {
			break
		}
	}

	ended := forever
	if job.Finish() {
		ended = w.now()
	}
	w.record(lock, operation{kind: opEnd, token: token}, valid, ended)
	if valid >= granted {
		w.recordHold(lock, hold{client: client, token: token, start: granted, end: valid})
	}
	return err
}

// A goStore makes the Go client a store.
type goStore struct{ *client.Client }

func (s goStore) GetLock(ctx context.Context, lock string) (*pb.Lock, error) {
	return admin.New(s.Client).GetLock(ctx, lock)
}

// Read sends only the read. Client.Read might first raise the accepted token, unknown to the model.
func (s goStore) Read(ctx context.Context, lock, key string) (value string, ok bool, err error) {
	resp, err := s.Do(ctx, &pb.Request{Op: &pb.Request_Read{Read: &pb.ReadRequest{Lock: lock, Key: key}}})
	value = resp.GetRead().GetValue()
	return value, value != "", err
}

// useStore makes one request that needs no session.
func (w *workload) useStore(ctx context.Context, s store) {
	lock := w.pickLock()
	recent, ok := w.tokens.Load(lock)
	if !ok {
		return
	}

	var op operation
	var err error
	call := w.now()
	switch rand.N(4) {
	case 0:
		var l *pb.Lock
		l, err = s.GetLock(ctx, lock)
		op = operation{kind: opInspect, token: l.GetLastToken(), held: l.GetHolderCount() > 0}
	case 1:
		op.kind = opRead
		op.value, _, err = s.Read(ctx, lock, key)
	default: // write as the holder, or as one of its predecessors
		token := max(1, recent.(int64)-rand.Int64N(3))
		value := w.values.Add(1)
		op = operation{kind: opWrite, token: token, value: fmt.Sprint(value)}
		err = s.Write(ctx, lock, key, op.value, lease.Token(op.token))
	}

	switch {
	case err == nil:
		w.record(lock, op, call, w.now())
	case errors.Is(err, client.ErrStaleToken):
		op.kind = opStaleWrite
		w.record(lock, op, call, w.now())
	case errors.Is(err, client.ErrOutcomeUnknown) && op.kind == opWrite:
		op.kind = opUnknownWrite
		w.record(lock, op, call, forever)
	case ctx.Err() == nil && !unavailable(err):
		w.violate(errUnexpected, "lock %s: %+v: %v", lock, op, err)
	}
}
