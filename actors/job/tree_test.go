package job_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/asynkron/protoactor-go/router"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/job"
)

const (
	treesPerSeed = 5
	maxTreeDepth = 3
)

// TestRandomTrees ends tasks whose actors form a random tree, with routers, children that are
// replaced, names that are reused, slow spawns and panics. Each job must end, every actor must have
// stopped before the next holder gets the lock, a panic during a stop must fail the task, and no
// report to a stopping actor may be lost. It takes the same flags as TestSimulation.
func TestRandomTrees(t *testing.T) {
	end := *firstSeed + cmp.Or(*seeds, defaultSeeds)
	for first := *firstSeed; first < end; first += seedsPerEngine {
		inBubble(t, func(t *testing.T, h *harness) {
			p := h.newParent()
			for seed := first; seed < min(first+seedsPerEngine, end); seed++ {
				for i := range uint64(treesPerSeed) {
					tryTree(p, rand.New(rand.NewPCG(seed, i)))
					if t.Failed() {
						t.Fatalf("seed %d failed", seed)
					}
				}
			}
		})
	}
}

// A treeTrial records what the actors of one task do.
type treeTrial struct {
	t        *testing.T
	passedOn atomic.Bool  // the next holder has the lock
	panicked atomic.Bool  // during a stop
	alive    atomic.Int32 // actors that have started, and not finished stopping
	reports  sync.Map     // the *lastReport values that were sent to a stopping actor, and not handled
}

type lastReport struct{ from string }

// A node is the plan for one actor, or for the routees of one router.
type node struct {
	*treeTrial
	children []*node
	routees  int // zero for an ordinary actor

	initTime, stopTime, reportTime time.Duration
	lifetime                       time.Duration // after which the actor stops itself, or zero

	replaces        bool // it spawns a child again when that has terminated
	reusesName      bool // it replaces its first child before it has received Terminated
	spawnsInStop    bool
	panicsWhileStop bool
}

func (r *treeTrial) newNode(random *rand.Rand, depth int) *node {
	maybe := func(chance float64, limit time.Duration) time.Duration {
		if random.Float64() >= chance {
			return 0
		}
		return time.Millisecond + time.Duration(random.Int64N(int64(limit)))
	}
	n := &node{
		treeTrial:       r,
		initTime:        maybe(0.2, time.Second),
		stopTime:        max(maybe(0.4, time.Second), maybe(0.03, slowStop)),
		reportTime:      maybe(0.4, time.Second),
		replaces:        random.Float64() < 0.3,
		reusesName:      random.Float64() < 0.2,
		spawnsInStop:    random.Float64() < 0.15,
		panicsWhileStop: random.Float64() < 0.03,
	}
	if random.Float64() < 0.25 {
		n.routees = 1 + random.IntN(2)
	} else if depth > 0 {
		n.lifetime = maybe(0.3, 3*time.Second)
	}
	if depth < maxTreeDepth {
		for range random.IntN(3) {
			n.children = append(n.children, r.newNode(random, depth+1))
		}
	}
	return n
}

// props returns the props of the node. owner is the actor that spawns them, or nil for the root.
func (n *node) props(owner *treeActor) *actor.Props {
	producer := func() actor.Actor { return &treeActor{node: n, owner: owner, children: make(map[string]*node)} }
	slowInit := actor.WithOnInit(func(actor.Context) { time.Sleep(n.initTime) })
	if n.routees > 0 {
		return router.NewRoundRobinPool(n.routees, actor.WithProducer(producer), slowInit)
	}
	return actor.PropsFromProducer(producer, slowInit)
}

type treeActor struct {
	*node
	owner    *treeActor
	self     *actor.PID
	children map[string]*node // by ID
	timer    *time.Timer
	stopping atomic.Bool
}

func (a *treeActor) Receive(ctx actor.Context) {
	defer func() {
		if a.passedOn.Load() {
			a.t.Errorf("%s handled %T after the lock had passed on", ctx.Self().Id, ctx.Message())
		}
	}()
	switch msg := ctx.Message().(type) {
	case *actor.Started:
		a.start(ctx)
	case *actor.Terminated:
		if child := a.children[msg.Who.Id]; child != nil && a.replaces && child.routees == 0 {
			a.spawn(ctx, child, strings.TrimPrefix(msg.Who.Id, a.self.Id+"/"))
		}
	case *actor.Stopping:
		a.stop(ctx)
	case *lastReport:
		a.reports.Delete(msg)
		time.Sleep(a.reportTime)
	case *actor.Stopped:
		time.Sleep(time.Millisecond)
		a.alive.Add(-1)
	}
}

func (a *treeActor) start(ctx actor.Context) {
	a.alive.Add(1)
	a.self = ctx.Self()
	for i, child := range a.node.children {
		name := fmt.Sprint("child", i)
		pid := a.spawn(ctx, child, name)
		if i == 0 && a.reusesName && ctx.StopFuture(pid).Wait() == nil && child.isQuick() {
			a.spawn(ctx, child, name)
		}
	}
	if a.lifetime > 0 {
		process, _ := ctx.ActorSystem().ProcessRegistry.Get(a.self)
		a.timer = time.AfterFunc(a.lifetime, func() { process.Stop(a.self) })
	}
}

// isQuick reports whether the node's ID is sure to be free after a stop. Proto.Actor waits only 10 s
// for a router, and then hangs if the router's name is reused.
func (n *node) isQuick() bool {
	return n.routees == 0 || len(n.children) == 0 && n.stopTime < 5*time.Second
}

func (a *treeActor) spawn(ctx actor.Context, child *node, name string) *actor.PID {
	pid, err := ctx.SpawnNamed(child.props(a), name)
	if err == nil {
		a.children[pid.Id] = child
	}
	return pid
}

func (a *treeActor) stop(ctx actor.Context) {
	a.stopping.Store(true)
	if a.timer != nil {
		a.timer.Stop()
	}
	if a.spawnsInStop {
		a.spawn(ctx, &node{treeTrial: a.treeTrial, stopTime: a.stopTime}, "late")
	}
	time.Sleep(a.stopTime)
	if a.owner != nil && a.owner.stopping.Load() {
		report := &lastReport{from: a.self.Id}
		a.reports.Store(report, nil)
		ctx.Send(a.owner.self, report)
	}
	if a.panicsWhileStop {
		a.panicked.Store(true)
		panic("bug")
	}
}

func tryTree(p *parent, random *rand.Rand) {
	t := p.t
	trial := &treeTrial{t: t}
	root := trial.newNode(random, 0)
	pid := p.run(actorTask(root.props(nil)))
	p.run(job.Task{Name: "next", Locks: claims("L"), Func: func(context.Context, *client.Group) error {
		trial.passedOn.Store(true)
		wantEqual(t, "actors that are alive under the next lease", trial.alive.Load(), 0)
		return nil
	}})

	time.Sleep(time.Duration(random.Int64N(int64(5 * time.Second))))
	want := context.Canceled
	if random.IntN(2) == 0 {
		p.System.Root.Stop(pid)
	} else {
		want = nil
		// The root must not be stopped before its spawn has returned, which the job's response proves.
		_ = p.System.Root.RequestFuture(pid, &actor.Touch{}, time.Hour).Wait()
		p.System.Root.Stop(childOf(pid))
	}
	err := p.results(2)["a"].Err
	_, panicked := errors.AsType[*job.PanicError](err)
	wantEqual(t, "the job reports a panic", panicked, trial.panicked.Load())
	if panicked {
		return // an actor that has panicked handles no reports
	}
	wantError(t, err, want)
	for report := range trial.reports.Range {
		t.Errorf("the last report of %s was lost", report.(*lastReport).from)
	}
}
