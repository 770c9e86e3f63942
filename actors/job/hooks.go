package job

import (
	"sync"

	"github.com/asynkron/protoactor-go/actor"
)

// adopt returns a copy of props whose actor is a member of t, and so are its descendants.
func (t *tree) adopt(props *actor.Props, parent *member) *actor.Props {
	var members sync.Map // by *actor.PID, because a router's routees share their props
	memberAt := func(self *actor.PID) *member {
		m, _ := members.LoadOrStore(self, &member{tree: t, parent: parent, self: self, children: map[string]*actor.PID{}})
		return m.(*member)
	}
	// Only OnInit is sure to get a context without decorators.
	setInvoker := func(ctx actor.Context) { memberAt(ctx.Self()).invoker = ctx.(actor.MessageInvoker) }
	decorate := func(next actor.ContextDecoratorFunc) actor.ContextDecoratorFunc {
		return func(ctx actor.Context) actor.Context {
			return next(newMemberContext(ctx, memberAt(ctx.Self()), ctx.ReenterAfter))
		}
	}
	spawn := func(next actor.SpawnFunc) actor.SpawnFunc {
		return func(s *actor.ActorSystem, id string, child *actor.Props, ctx actor.SpawnerContext) (*actor.PID, error) {
			m := memberAt(ctx.Self())
			if m.refusesSpawn {
				return nil, errLateSpawn
			}
			pid, err := next(s, id, t.adopt(child, m), ctx)
			if err == nil {
				m.hasStrays = m.hasStrays || m.children[pid.Id] != nil || !isActor(s, pid)
				m.children[pid.Id] = pid
			}
			return pid, err
		}
	}
	send := func(next actor.SenderFunc) actor.SenderFunc {
		return func(ctx actor.SenderContext, to *actor.PID, envelope *actor.MessageEnvelope) {
			to, envelope = t.route(parent, to, envelope)
			next(ctx, to, envelope)
		}
	}
	return props.Clone(actor.WithOnInit(setInvoker), actor.WithContextDecorator(decorate),
		actor.WithSpawnMiddleware(spawn), actor.WithSenderMiddleware(send))
}

// route returns where to send a message from a child of parent, and what to send there, so that an
// ancestor that is stopping does not drop the message.
func (t *tree) route(parent *member, to *actor.PID, e *actor.MessageEnvelope) (*actor.PID, *actor.MessageEnvelope) {
	if to.GetAddress() != t.worker.job.Address || !isReport(e.Message) {
		return to, e
	}
	if to.Id == t.worker.job.Id && t.worker.parent != nil {
		return t.worker.parent, e
	}
	_, isBatch := e.Message.(actor.MessageBatch) // only a mailbox can unpack it
	for m := parent; m != nil && !isBatch; m = m.parent {
		if to.Id == m.self.GetId() && m.collect(e) {
			return to, actor.WrapEnvelope(reportsWaiting{m})
		}
	}
	return to, e
}

// isReport reports whether msg is the program's own, as opposed to one that Proto.Actor acts on.
func isReport(msg any) bool {
	switch msg.(type) {
	case actor.SystemMessage, actor.AutoReceiveMessage, actor.AutoRespond, *actor.ReceiveTimeout:
		return false
	}
	return true
}

// A memberContext is the context of one actor of a task. Future is a type parameter because it is a
// pointer in some supported versions of Proto.Actor, and an interface in others.
type memberContext[Future any] struct {
	actor.Context
	member       *member
	reenterAfter func(Future, func(any, error)) // the method of Context
}

func newMemberContext[Future any](ctx actor.Context, m *member, reenter func(Future, func(any, error))) actor.Context {
	// The type implements actor.Context only for the inferred Future, which the compiler cannot see.
	return any(&memberContext[Future]{Context: ctx, member: m, reenterAfter: reenter}).(actor.Context)
}

func (c *memberContext[Future]) Receive(envelope *actor.MessageEnvelope) {
	c.member.receive(c.Context, envelope)
}

// ReenterAfter skips the continuation once the actor has begun to stop. Proto.Actor would run it
// after Stopped too, and even in the next actor with the same ID.
func (c *memberContext[Future]) ReenterAfter(future Future, continuation func(any, error)) {
	c.reenterAfter(future, func(result any, err error) {
		if !c.member.stopping.Load() && c.member.tree.enter() {
			defer c.member.tree.running.Done()
			c.member.call(func() { continuation(result, err) })
		}
	})
}

// Forward ignores the messages that concern only this actor. Proto.Actor refuses to forward a
// system message, but fails to recognize one in a decorated context. A forwarded Stopping or
// Stopped would silence an actor that is still running.
func (c *memberContext[Future]) Forward(to *actor.PID) {
	switch c.Message().(type) {
	case actor.SystemMessage, *actor.Stopping, *actor.Stopped:
		return
	}
	c.Context.Forward(to)
}
