package job_test

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"path"
	"sync"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/asynkron/protoactor-go/router"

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

// TestSimulation runs jobs that take their locks in random order, and that panic, are stopped, are
// restarted and are disconnected at random. No two may work under one lock at a time, each must end
// exactly once, and each that was neither stopped nor disconnected must succeed.
//
// A seed fixes the plan but not the goroutine schedule, so reproducing a failure may take several
// runs:
//
//	go test ./actors/job -run Simulation -first-seed 17 -seeds 1 -count 100
func TestSimulation(t *testing.T) {
	runs := cmp.Or(*seeds, defaultSeeds)
	for _, style := range []string{"Func", "Actor", "router"} {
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

	stopAfter       time.Duration // or zero
	restartAfter    time.Duration // or zero
	disconnectAfter time.Duration // or zero
	outage          time.Duration

	// The job's incarnations use these in turn.
	panics    bool
	completed int
	actorErr  error // why the task's actor stopped without doing the work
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
	p := &plan{simulation: s, name: name, work: upTo(maxWork)}
	for _, i := range random.Perm(simLocks)[:1+random.IntN(3)] {
		p.locks = append(p.locks, fmt.Sprint("lock-", i))
	}
	p.declared = random.IntN(len(p.locks) + 1)
	p.panics = random.Float64() < 0.1
	if random.Float64() < 0.1 {
		p.stopAfter = upTo(simTTL)
	}
	if random.Float64() < 0.2 {
		p.restartAfter = cmp.Or(p.stopAfter, upTo(simTTL)) // it races with the stop, if there is one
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
	if p.restartAfter > 0 {
		faults.Go(func() {
			time.Sleep(p.restartAfter)
			p.restart(pid)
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
	err = cmp.Or(err, p.actorErr)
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
	task := job.Task{Name: p.name, Locks: claims(p.locks[:p.declared]...)}
	if style == "Func" {
		task.Func = p.run
	} else {
		task.Actor = func(g *client.Group) *actor.Props { return p.props(g, style == "router") }
	}
	return job.Run(p.Client, task, client.SessionTTL(simTTL))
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

// props returns an actor that does the work while it starts, and then stops. If routed is set, it
// is the routee of a pool, and stops the pool.
func (p *plan) props(g *client.Group, routed bool) *actor.Props {
	receive := func(ctx actor.Context) {
		if _, ok := ctx.Message().(*actor.Started); !ok {
			return
		}
		if err := p.run(g.Context(), g); err != nil {
			if g.Context().Err() != nil {
				return // the job stops this actor
			}
			p.actorErr = err
		}
		if routed {
			go p.stopPool(g, ctx.Parent()) // it waits for this actor
		} else {
			ctx.Stop(ctx.Self())
		}
	}
	if routed {
		p.panics = false // the pool would restart the routee without telling the job
		return router.NewRoundRobinPool(1, actor.WithFunc(receive))
	}
	return actor.PropsFromFunc(receive)
}

// stopPool stops the pool that owns a routee, unless the job is stopping it already.
func (p *plan) stopPool(g *client.Group, owner *actor.PID) {
	pool := actor.NewPID(owner.Address, path.Dir(owner.Id))
	// A pool must not be stopped before its spawn has returned, which the job's response proves.
	parent := actor.NewPID(owner.Address, path.Dir(pool.Id))
	err := p.System.Root.RequestFuture(parent, &actor.Touch{}, time.Second).Wait()
	if err == nil && g.Context().Err() == nil {
		p.System.Root.Stop(pool)
	}
}
