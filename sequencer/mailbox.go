package sequencer

import (
	"sync"

	"github.com/asynkron/protoactor-go/actor"
)

// A mailbox delivers the messages of one child of the sequencer: a lock, client or deadlock actor.
// It implements actor.Mailbox, but has no queue.
//
// A request of the sequencer is delivered before the send returns, because the sequencer waits for
// the response anyway, and waking a goroutine would cost more than the work. Any other message,
// such as Stop, can come from any goroutine. It waits in the sequencer's own mailbox, and is
// delivered from there, so that only one of these actors runs at a time.
type mailbox struct {
	parent  *children
	pid     *actor.PID
	invoker actor.MessageInvoker

	mu       sync.Mutex
	stopping bool // Stop has been posted
}

// forChild is the message that makes the sequencer deliver a message to one of its children.
type forChild struct{ deliver func() }

// PostUserMessage implements actor.Mailbox.
func (m *mailbox) PostUserMessage(message any) {
	if message == &m.parent.envelope {
		m.invoker.InvokeUserMessage(message)
		return
	}
	m.parent.post(forChild{func() { m.invoker.InvokeUserMessage(message) }})
}

// PostSystemMessage implements actor.Mailbox.
func (m *mailbox) PostSystemMessage(message any) {
	switch message.(type) {
	case *actor.Stop, *actor.Watch, *actor.Unwatch:
		_, isWatch := message.(*actor.Watch)
		if queued := m.enqueue(message); !queued && isWatch {
			// Proto.Actor answers such a dead letter with Terminated.
			m.parent.ctx.ActorSystem().DeadLetter.SendSystemMessage(m.pid, message)
		}
	default:
		// A child has nothing to do when it starts, and is never suspended or restarted.
	}
}

// enqueue posts a system message, and reports whether it did. It posts none after Stop, because the
// sequencer may end as soon as it has delivered that.
func (m *mailbox) enqueue(message any) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.stopping {
		return false
	}
	_, m.stopping = message.(*actor.Stop)
	m.parent.post(forChild{func() { m.invoker.InvokeSystemMessage(message) }})
	return true
}

// RegisterHandlers implements actor.Mailbox.
func (m *mailbox) RegisterHandlers(invoker actor.MessageInvoker, _ actor.Dispatcher) {
	m.invoker = invoker
}

// Start implements actor.Mailbox.
func (*mailbox) Start() {}

// UserMessageCount implements actor.Mailbox.
func (*mailbox) UserMessageCount() int { return 0 }
