package job

import (
	"context"
	"errors"
	"path"
	"reflect"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/internal/nilerror"
)

// A member makes one actor keep the contract of its [tree]. It lasts across the actor's restarts.
type member struct {
	tree     *tree
	siblings *sync.WaitGroup // the parent's live, or for a routee that of the router's parent
	live     sync.WaitGroup  // the children that have not finished Stopped
	stopping atomic.Bool     // the next actor with the same ID may read it, in a continuation
	activity atomic.Int64    // odd while a handler is running
	quit     atomic.Bool     // it has called Stop on itself during the current message

	supervisor *actor.PID // the actor that spawned it, or nil if that has not chosen a strategy

	// Only the actor itself uses these, so none of the children is half built.
	children     map[string]*actor.PID // from Stopping on, none is removed
	placeholder  *actor.PID            // see postponeStop
	hasSpawned   bool
	refusesSpawn bool
	failed       bool // it has failed the task
	gaveUp       bool // it drops its mailbox; see handle
	stopped      bool
}

// adopt returns a copy of props whose actor is a member of t, and so are its descendants.
func (t *tree) adopt(props *actor.Props, siblings *sync.WaitGroup, supervisor *actor.PID) *actor.Props {
	var members sync.Map // by *actor.PID, because a router's routees share their props
	memberAt := func(self *actor.PID) *member {
		fresh := &member{tree: t, siblings: siblings, supervisor: supervisor, children: map[string]*actor.PID{}}
		m, _ := members.LoadOrStore(self, fresh)
		return m.(*member)
	}
	decorate := func(next actor.ContextDecoratorFunc) actor.ContextDecoratorFunc {
		return func(ctx actor.Context) actor.Context {
			return next(newMemberContext(ctx, memberAt(ctx.Self()), ctx.ReenterAfter, ctx.StopFuture))
		}
	}
	spawn := func(next actor.SpawnFunc) actor.SpawnFunc {
		return func(s *actor.ActorSystem, id string, child *actor.Props, ctx actor.SpawnerContext) (*actor.PID, error) {
			m := memberAt(ctx.Self())
			if path.Base(id) == placeholderName {
				return next(s, id, child, ctx)
			}
			if m.refusesSpawn {
				return nil, errLateSpawn
			}
			pid, err := next(s, id, t.adopt(child, &m.live, asSupervisor(ctx, props)), ctx)
			if err == nil {
				m.children[pid.Id] = pid
				m.hasSpawned = true
			}
			return pid, err
		}
	}
	count := actor.WithOnInit(func(actor.Context) { siblings.Add(1) })
	return props.Clone(count, actor.WithContextDecorator(decorate), actor.WithSpawnMiddleware(spawn))
}

// asSupervisor returns the actor's PID if it has chosen a supervisor strategy, and otherwise nil.
func asSupervisor(ctx actor.SpawnerContext, props *actor.Props) *actor.PID {
	_, isStrategy := ctx.Actor().(actor.SupervisorStrategy)
	field := reflect.ValueOf(props).Elem().FieldByName("supervisionStrategy") // it has no getter
	if isStrategy || field.IsValid() && !field.IsZero() {
		return ctx.Self()
	}
	return nil
}

// isSupervised reports whether a panic may go to the actor's parent. The default strategy would
// repeat or drop work unnoticed. A routee is never supervised, because its parent is the router,
// which always has that strategy. A nested job reports its panic in Done, and is not repeated.
func (m *member) isSupervised(ctx actor.Context) bool {
	_, isJob := ctx.Actor().(*jobActor)
	return isJob || m.supervisor != nil && m.supervisor.Equal(ctx.Parent())
}

// receive passes a message on to ctx, if the contract allows it.
func (m *member) receive(ctx actor.Context, envelope *actor.MessageEnvelope) {
	if m.stopped {
		return
	}
	m.activity.Add(1)
	defer m.activity.Add(1)
	if _, ok := envelope.Message.(*actor.Restarting); ok && !m.isSupervised(ctx) {
		m.fail(&PanicError{Value: "actor " + ctx.Self().Id + " escalated a failure, or its middleware panicked"})
	}

	switch msg := envelope.Message.(type) {
	case *actor.Stopping:
		if !m.stopping.Swap(true) {
			m.beginStop(ctx, envelope)
		}
	case *actor.Terminated:
		if _, exists := ctx.ActorSystem().ProcessRegistry.GetLocal(msg.Who.GetId()); !exists && !m.stopping.Load() {
			delete(m.children, msg.Who.GetId())
		}
		if m.placeholder == nil || msg.Who != m.placeholder {
			m.deliver(ctx, envelope)
		}
	default:
		if m.stopping.Load() {
			m.receiveWhileStopping(ctx, envelope)
		} else {
			m.handle(ctx, envelope)
		}
	}
}

// handle delivers a message from the mailbox. An actor that stops itself here may have skipped a
// step, so it must not go on to the next, such as a commit. But work that can still succeed needs
// the reports of running children, and those that the Terminated in which it stopped has overtaken.
func (m *member) handle(ctx actor.Context, envelope *actor.MessageEnvelope) {
	_, isFirst := envelope.Message.(*actor.Started)
	if m.failed || m.gaveUp || !isFirst && m.tree.isDoomed() {
		return
	}
	m.quit.Store(false)
	m.deliver(ctx, envelope)
	expectsReports := len(m.children) > 0 || m.stopping.Load()
	m.gaveUp = m.quit.Load() && (!expectsReports || m.tree.ctx.Err() != nil)
}

// isDoomed reports whether the task has failed or lost a lease, so that no backlog may be handled.
func (t *tree) isDoomed() bool {
	return t.failure.Load() != nil || errors.Is(nilerror.Replace(context.Cause(t.ctx)), client.ErrLeaseLost)
}

func (m *member) beginStop(ctx actor.Context, stopping *actor.MessageEnvelope) {
	if ctx.Self().Id == m.tree.root {
		m.tree.onStopping()
	}
	if len(m.children) > 0 && m.tree.ctx.Err() != nil {
		afterBacklog(ctx, func() { m.gaveUp = false }) // the children's last reports follow
	}
	m.deliver(ctx, stopping)
	m.refusesSpawn = true
	if !m.hasSpawned {
		return
	}
	m.stopChildren(ctx)
	m.placeholder = postponeStop(ctx, m.live.Wait, m.patience(ctx))
}

// stopChildren stops every child, because Proto.Actor would neither stop nor await a router's
// routees, or a child that has reused a name before its predecessor's Terminated arrived.
func (m *member) stopChildren(ctx actor.Context) {
	system, self := ctx.ActorSystem(), ctx.Self()
	running := map[*actor.PID]actor.Process{}
	for id, pid := range m.children {
		if process, ok := system.ProcessRegistry.GetLocal(id); ok {
			running[pid] = process
		}
	}
	if len(running) == 0 {
		return
	}

	// After Stopping, Proto.Actor sends Stop to the children that it knows. That must come first, or
	// it would be a dead letter. The actor answers this Watch only afterwards. If a restart has
	// crossed the stop, there is no answer, and the future times out.
	answer := actor.NewFuture(system, probeTimeout)
	own, _ := system.ProcessRegistry.Get(self)
	own.SendSystemMessage(self, &actor.Watch{Watcher: answer.PID()})
	m.live.Go(func() {
		_ = answer.Wait()
		for pid, process := range running {
			m.live.Go(func() { process.Stop(pid) }) // stopping a router blocks
		}
	})
}

// patience returns a function that reports whether to wait another probeTimeout for the actor to
// handle its mailbox. A backlog must not keep it working without its locks, or long after a stop.
func (m *member) patience(ctx actor.Context) func() bool {
	suspended := m.detectSuspension(ctx)
	var deadline time.Time
	return func() bool {
		stopped := m.tree.ctx.Err() != nil
		if stopped && deadline.IsZero() {
			deadline = time.Now().Add(stopGrace)
		}
		return !m.tree.isDoomed() && (!stopped || time.Now().Before(deadline)) && !suspended()
	}
}

// detectSuspension returns a function, to be called before each probe, that reports whether the
// actor's mailbox is suspended, as it is after a panic. Silence is no proof, because the actor may
// be in slow middleware or waiting for a CPU. A suspended actor still answers Watch, so the proof is
// two answers with no message handled in between.
func (m *member) detectSuspension(ctx actor.Context) func() bool {
	system, self := ctx.ActorSystem(), ctx.Self()
	process, _ := system.ProcessRegistry.Get(self)
	seen, answers := int64(-1), 0
	return func() bool {
		if activity := m.activity.Load(); activity != seen || activity%2 == 1 {
			seen = activity
			answers = 0
			return false
		}
		if answers == 2 {
			return true
		}
		answer := actor.NewFuture(system, probeTimeout)
		process.SendSystemMessage(self, &actor.Watch{Watcher: answer.PID()})
		if answer.Wait() == nil {
			answers++
		}
		return false
	}
}

func (m *member) receiveWhileStopping(ctx actor.Context, envelope *actor.MessageEnvelope) {
	switch msg := envelope.Message.(type) {
	case *actor.Restarting:
		ctx.Stop(ctx.Self()) // a supervisor's restart has crossed the stop, and would revive the actor
	case *actor.Started:
		m.tree.fail(&PanicError{Value: "an actor was restarted before it had finished stopping"})
		m.finish()
	case *actor.Stopped:
		m.deliver(ctx, envelope)
		m.finish()
	case *probe:
		msg.answer()
	default:
		m.handle(ctx, envelope)
	}
}

func (m *member) finish() {
	m.stopped = true
	m.siblings.Done()
}

func (m *member) fail(p *PanicError) {
	m.failed = true
	m.tree.fail(p)
}

func (m *member) deliver(ctx actor.Context, envelope *actor.MessageEnvelope) {
	m.call(ctx, func() { ctx.Receive(envelope) })
}

// call runs a handler of the actor. A panic fails the task unless the actor is supervised. From
// Stopping on it always does, because Proto.Actor would never finish stopping the actor.
func (m *member) call(ctx actor.Context, handler func()) {
	if m.stopping.Load() || !m.isSupervised(ctx) {
		defer func() {
			if value := recover(); value == errLateSpawn {
				m.tree.refusedSpawn.Store(true)
			} else if value != nil {
				m.fail(&PanicError{Value: value, Stack: debug.Stack()})
			}
		}()
	}
	handler()
}
