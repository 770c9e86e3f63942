package job

import (
	"runtime/debug"
	"sync"
	"sync/atomic"

	"github.com/asynkron/protoactor-go/actor"
)

// A member makes one actor keep the contract of its [tree]. It lasts across the actor's restarts.
type member struct {
	tree     *tree
	parent   *member // for a routee, the actor that spawned the router
	self     *actor.PID
	invoker  actor.MessageInvoker // passes a message through the actor's middleware to receive
	stopping atomic.Bool          // the next actor with the same ID may read it, in a continuation
	// finishing counts the children that are stopping, which leave the registry before Stopped.
	finishing atomic.Int32

	// Only the actor itself uses these, so none of the children is half built.
	children     map[string]*actor.PID
	hasStrays    bool // see beginStop
	refusesSpawn bool
	failed       bool // the actor has panicked, and has not been resumed or restarted since
	stopped      bool

	// A child's Terminated overtakes its last messages, and ends a stopping actor before it has
	// handled them. From Stopping on, its descendants therefore put their messages here.
	mu         sync.Mutex
	collecting bool
	reports    []*actor.MessageEnvelope
}

// reportsWaiting takes the place of a report in a member's mailbox.
type reportsWaiting struct{ member *member }

// receive passes a message on to ctx, if the contract allows it.
func (m *member) receive(ctx actor.Context, envelope *actor.MessageEnvelope) {
	if m.stopped || !m.tree.enter() {
		return
	}
	defer m.tree.running.Done()

	deliver := func() { ctx.Receive(envelope) }
	switch msg := envelope.Message.(type) {
	case *actor.Stopping:
		if !m.stopping.Swap(true) {
			m.beginStop(ctx.ActorSystem(), deliver)
		}
	case *actor.Terminated:
		m.handleReports()
		if _, isStray := ctx.ActorSystem().ProcessRegistry.GetLocal(msg.Who.GetId()); !isStray {
			delete(m.children, msg.Who.GetId())
		}
		m.call(deliver)
	case reportsWaiting:
		if msg.member.self == ctx.Self() { // not a namesake; an actor of a nested job has two members
			msg.member.handleReports()
		}
	default:
		if m.stopping.Load() {
			m.receiveWhileStopping(ctx, msg, deliver)
		} else {
			m.failed = false
			m.call(deliver)
		}
	}
}

func (m *member) beginStop(system *actor.ActorSystem, deliver func()) {
	if m.self.Id == m.tree.root {
		m.tree.onStopping()
	}
	m.parent.finishing.Add(1)
	m.setCollecting(true)
	m.call(deliver)

	// Proto.Actor neither stops nor awaits the strays: a router's routees, and a child that has reused
	// a name before its predecessor's Terminated arrived. Stopping a router blocks, hence goroutines.
	m.refusesSpawn = true
	for id, pid := range m.children {
		if process, ok := system.ProcessRegistry.GetLocal(id); ok {
			m.tree.running.Go(func() { process.Stop(pid) })
		}
	}
}

func (m *member) receiveWhileStopping(ctx actor.Context, msg any, deliver func()) {
	switch msg.(type) {
	case *actor.Restarting:
		ctx.Stop(ctx.Self()) // a supervisor's restart has crossed the stop, and would revive the actor
	case *actor.Started:
		m.parent.finishing.Add(-1)
		m.stopped = true // the restart was faster, and its new actor must not begin
	case *actor.Stopped:
		defer m.parent.finishing.Add(-1)
		if m.hasStrays {
			await(func() bool {
				m.handleReports()
				return len(descendants(ctx.ActorSystem(), m.self.Id)) == 0 && m.finishing.Load() == 0
			})
		}
		m.setCollecting(false)
		m.handleReports()
		m.call(deliver)
		m.stopped = true
	default:
		if !m.failed {
			m.call(deliver)
		}
	}
}

// call runs a handler. Until Stopping, a panic is for the actor's supervisor. Afterwards it fails
// the task instead, because Proto.Actor would never finish stopping the actor.
func (m *member) call(handler func()) {
	failedBefore := m.failed
	m.failed = true
	if m.stopping.Load() {
		defer func() {
			if value := recover(); value == errLateSpawn {
				m.failed = failedBefore
				m.tree.refusedSpawn.Store(true)
			} else if value != nil {
				m.tree.fail(&PanicError{Value: value, Stack: debug.Stack()})
			}
		}()
	}
	handler()
	m.failed = failedBefore
}

func (m *member) setCollecting(collecting bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.collecting = collecting
}

// collect reports whether it has added the envelope to the reports.
func (m *member) collect(envelope *actor.MessageEnvelope) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.collecting {
		m.reports = append(m.reports, envelope)
	}
	return m.collecting
}

func (m *member) handleReports() {
	m.mu.Lock()
	reports := m.reports
	m.reports = nil
	m.mu.Unlock()
	for _, report := range reports {
		m.invoker.InvokeUserMessage(report)
	}
}
