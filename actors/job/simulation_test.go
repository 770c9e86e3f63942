package job_test

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/job"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

var (
	firstSeed = flag.Uint64("first-seed", 1, "first seed of the simulation")
	seeds     = flag.Uint64("seeds", 0, "number of seeds of the simulation")
)

// defaultSeeds is higher with the build tag integration.
var defaultSeeds uint64 = 20

const (
	simJobs  = 30
	simLocks = 6
	simTTL   = 2 * time.Second
	maxWork  = 200 * time.Millisecond
	// cleanupTime is how long work continues after its context is canceled. It is less than the
	// margin by which a lease's context ends before the lease.
	cleanupTime = 20 * time.Millisecond
	// seedsPerEngine saves time, because an actor system is expensive to create.
	seedsPerEngine = 10
)

// TestSimulation runs jobs that take their locks in random order, and that panic, are stopped and
// are disconnected at random. No two may work under one lock at a time, each must end exactly once,
// and each that was neither stopped nor disconnected must succeed.
//
// A seed fixes the plan but not the goroutine schedule, so reproducing a failure may take several
// runs:
//
//	go test ./actors/job -run Simulation -first-seed 17 -seeds 1 -count 100
func TestSimulation(t *testing.T) {
	runs := cmp.Or(*seeds, defaultSeeds)
	for _, style := range []string{"Run", "messages", "futures"} {
		t.Run(style, func(t *testing.T) {
			deadlocks := 0
			end := *firstSeed + runs
			for first := *firstSeed; first < end; first += seedsPerEngine {
				inBubble(t, func(t *testing.T, h *harness) {
					for seed := first; seed < min(first+seedsPerEngine, end); seed++ {
						deadlocks += simulate(h, style, seed)
					}
				})
			}
			t.Logf("%d deadlock victims", deadlocks)
			if runs >= seedsPerEngine && deadlocks == 0 {
				t.Error("no seed caused a deadlock")
			}
		})
	}
}

type simulation struct {
	*harness

	mu      sync.Mutex
	working map[string]string       // the job that is working, by lock
	tokens  map[string]client.Token // the latest that was used, by lock
}

// A plan says what one job does and what happens to it.
type plan struct {
	*simulation
	name     string
	locks    []string
	declared int // how many of locks are in Task.Locks
	work     time.Duration
	patience time.Duration // the timeout of the first future

	stopAfter       time.Duration // or zero
	disconnectAfter time.Duration // or zero
	outage          time.Duration

	// The job's incarnations use these in turn.
	panics    bool
	completed int
}

// simulate runs one seed and returns the number of deadlock victims.
func simulate(h *harness, style string, seed uint64) (victims int) {
	t := h.t
	sim := &simulation{harness: h, working: make(map[string]string), tokens: make(map[string]client.Token)}
	random := rand.New(rand.NewPCG(seed, 0))
	plans := make(map[string]*plan)
	for i := range simJobs {
		p := sim.newPlan(fmt.Sprintf("seed-%d/job-%d", seed, i), random)
		plans[p.name] = p
	}
	revision, err := h.Client.Revision(t.Context())
	check(t, err)

	results := make(chan *job.Done, 2*simJobs)
	var faults sync.WaitGroup
	scheduler := h.System.Root.Spawn(actor.PropsFromFunc(func(ctx actor.Context) {
		switch msg := ctx.Message().(type) {
		case *actor.Started:
			for _, p := range plans {
				props := actor.PropsFromProducer(p.producer(style))
				pid := ctx.Spawn(props)
				p.injectFaults(&faults, pid)
			}
		case *job.Done:
			results <- msg
		}
	}))
	defer func() { wantError(t, h.System.Root.StopFuture(scheduler).Wait(), nil) }()

	ended := make(map[string]bool)
	for len(ended) < simJobs {
		select {
		case done := <-results:
			if ended[done.Name] {
				t.Errorf("%s ended twice", done.Name)
			}
			ended[done.Name] = true
			plans[done.Name].checkResult(done.Err)
		case <-time.After(10 * time.Minute):
			t.Fatalf("seed %d: %d jobs are stuck", seed, simJobs-len(ended))
		}
	}
	faults.Wait()
	time.Sleep(10 * simTTL)
	wantEqual(t, "further results", len(results), 0)
	for session, err := range h.Client.Sessions(t.Context(), "") {
		t.Errorf("session %v leaked (error %v)", session, err)
	}
	return sim.countVictims(revision)
}

func (s *simulation) countVictims(after uint64) (victims int) {
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Second)
	defer cancel()
	for event := range s.Client.Watch(ctx, &pb.WatchRequest{AfterRevision: &after}) {
		if event.GetType() == pb.EventType_EVENT_TYPE_DEADLOCK {
			victims++
		}
	}
	return victims
}

func (s *simulation) newPlan(name string, random *rand.Rand) *plan {
	upTo := func(d time.Duration) time.Duration { return 1 + time.Duration(random.Int64N(int64(d))) }
	p := &plan{simulation: s, name: name, work: upTo(maxWork), patience: upTo(simTTL)}
	for _, i := range random.Perm(simLocks)[:1+random.IntN(3)] {
		p.locks = append(p.locks, fmt.Sprint("lock-", i))
	}
	p.declared = random.IntN(len(p.locks) + 1)
	p.panics = random.Float64() < 0.1
	if random.Float64() < 0.1 {
		p.stopAfter = upTo(simTTL)
	}
	if random.Float64() < 0.1 {
		p.disconnectAfter = upTo(simTTL)
		p.outage = upTo(2 * simTTL)
	}
	return p
}

func (p *plan) injectFaults(faults *sync.WaitGroup, pid *actor.PID) {
	if p.stopAfter > 0 {
		faults.Go(func() {
			time.Sleep(p.stopAfter)
			p.System.Root.Stop(pid)
		})
	}
	if p.disconnectAfter > 0 {
		faults.Go(func() {
			time.Sleep(p.disconnectAfter)
			p.Disconnect(p.name)
			time.Sleep(p.outage)
			p.Reconnect(p.name)
		})
	}
}

func (p *plan) checkResult(err error) {
	stopped := p.stopAfter > 0 && errors.Is(err, context.Canceled)
	expired := errors.Is(err, client.ErrLeaseLost) || errors.Is(err, client.ErrSessionNotFound)
	disconnected := p.disconnectAfter > 0 && expired
	_, panicked := errors.AsType[*job.PanicError](err)
	restartFailed := panicked && (p.stopAfter > 0 || p.disconnectAfter > 0)
	explained := stopped || disconnected || restartFailed
	if err != nil && !explained {
		p.t.Errorf("%s failed: %v", p.name, err)
	}
	succeededWithoutWork := err == nil && p.completed == 0
	if p.completed > 1 || succeededWithoutWork {
		p.t.Errorf("%s completed its work %d times, and ended with %v", p.name, p.completed, err)
	}
}

// doWork uses the locks until the work is done or ctx is canceled.
func (p *plan) doWork(ctx context.Context, leases []*client.Lease) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	p.enter(leases)
	defer p.leave(leases)
	err := sleep(ctx, p.work)
	if err != nil {
		time.Sleep(cleanupTime)
		return err
	}
	p.completed++
	return nil
}

func (p *plan) enter(leases []*client.Lease) {
	p.mu.Lock()
	defer p.mu.Unlock()
	wantEqual(p.t, "leases of "+p.name, len(leases), len(p.locks))
	for _, l := range leases {
		if other := p.working[l.Lock()]; other != "" {
			p.t.Errorf("%s overlaps with %s on %s", p.name, other, l.Lock())
		}
		if l.Token() <= p.tokens[l.Lock()] {
			p.t.Errorf("%s uses the stale token %d for %s", p.name, l.Token(), l.Lock())
		}
		p.working[l.Lock()] = p.name
		p.tokens[l.Lock()] = l.Token()
	}
}

func (p *plan) leave(leases []*client.Lease) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range leases {
		delete(p.working, l.Lock())
	}
}

func (p *plan) panicOnce() {
	if p.panics {
		p.panics = false
		panic("bug")
	}
}

func (p *plan) producer(style string) actor.Producer {
	ttl := client.SessionTTL(simTTL)
	if style == "Run" {
		return job.Run(p.Client, job.Task{Name: p.name, Locks: p.locks[:p.declared], Func: p.run}, ttl)
	}
	newJob := func(session *actor.PID) actor.Actor {
		return &messageJob{plan: p, session: session, futures: style == "futures", err: context.Canceled}
	}
	return job.Producer(p.Client, p.name, newJob, ttl)
}

func (p *plan) run(ctx context.Context, g *client.Group) error {
	for _, lock := range p.locks[p.declared:] {
		_, err := g.Acquire(ctx, lock)
		if err != nil {
			return err
		}
	}
	p.panicOnce()
	return p.doWork(ctx, g.Leases())
}

// A messageJob is written as the package's documentation says. It has no defense against a message
// about an earlier attempt.
type messageJob struct {
	*plan
	session *actor.PID
	futures bool
	held    []*job.Lease
	worker  sync.WaitGroup
	err     error
}

type worked struct{ err error }

func (j *messageJob) Receive(ctx actor.Context) {
	switch msg := ctx.Message().(type) {
	case *actor.Started:
		j.proceed(ctx)
	case *job.Granted, *job.Failed:
		j.handleResponse(ctx, msg)
	case *job.Lost:
		j.handleError(ctx, msg.Err)
	case worked:
		j.end(ctx, msg.err)
	case *actor.Stopping:
		j.worker.Wait()
		ctx.Send(ctx.Parent(), &job.Done{Name: j.name, Err: j.err})
	}
}

func (j *messageJob) proceed(ctx actor.Context) {
	if len(j.held) == len(j.locks) {
		j.startWork(ctx)
		return
	}
	req := &job.Acquire{Lock: j.locks[len(j.held)]}
	if !j.futures {
		ctx.Send(j.session, req)
		return
	}
	future := ctx.RequestFuture(j.session, req, j.patience)
	ctx.ReenterAfter(future, func(response any, err error) {
		if err != nil {
			// Asking again fails with ErrAlreadyHeld if the first request has left a lease.
			j.patience *= 2
			j.proceed(ctx)
			return
		}
		j.handleResponse(ctx, response)
	})
}

func (j *messageJob) handleResponse(ctx actor.Context, response any) {
	switch msg := response.(type) {
	case *job.Granted:
		j.held = append(j.held, msg.Lease)
		j.proceed(ctx)
	case *job.Failed:
		j.handleError(ctx, msg.Err)
	}
}

func (j *messageJob) handleError(ctx actor.Context, err error) {
	if !errors.Is(err, client.ErrDeadlock) {
		j.end(ctx, err)
		return
	}
	if len(j.held) == 0 {
		j.t.Errorf("%s holds nothing, but received %v", j.name, err)
	}
	j.held = nil
	ctx.Send(j.session, &job.ReleaseAll{})
	j.proceed(ctx)
}

func (j *messageJob) startWork(ctx actor.Context) {
	j.panicOnce()
	workCtx, cancel := context.WithCancelCause(context.Background())
	var leases []*client.Lease
	for _, l := range j.held {
		leases = append(leases, l.Lease)
		if l.Context().Err() != nil {
			cancel(context.Cause(l.Context()))
		}
		context.AfterFunc(l.Context(), func() { cancel(context.Cause(l.Context())) })
	}
	self := ctx.Self()
	j.worker.Go(func() {
		defer cancel(nil)
		err := j.doWork(workCtx, leases)
		j.System.Root.Send(self, worked{err})
	})
}

func (j *messageJob) end(ctx actor.Context, err error) {
	j.err = err
	ctx.Stop(ctx.Self())
}
