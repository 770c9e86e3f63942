package job

import (
	"sync/atomic"

	"github.com/asynkron/protoactor-go/actor"
)

// Terminated does not mean that an actor's code has ended. Proto.Actor delivers a continuation of
// ReenterAfter as a system message, which the mailbox of a stopped actor still runs. The message is
// addressed by ID, so it can even run in the actor of the job's next run. By then, another job may
// hold the locks, so this file skips such continuations.
//
// Waiting for the mailbox to become idle would miss the futures that complete later, and would
// deadlock with a synchronized dispatcher.

// skipLateContinuations is an actor.PropsOption. It makes an actor, and each of its descendants,
// skip its continuations once it has received Stopping.
func skipLateContinuations(props *actor.Props) {
	decorate := func(next actor.ContextDecoratorFunc) actor.ContextDecoratorFunc {
		return func(ctx actor.Context) actor.Context {
			return next(newSkippingContext(ctx, ctx.ReenterAfter))
		}
	}
	inherit := func(next actor.SpawnFunc) actor.SpawnFunc {
		return func(s *actor.ActorSystem, id string, child *actor.Props, parent actor.SpawnerContext) (*actor.PID, error) {
			// The child's props may be shared with other actors, so they must not change.
			return next(s, id, child.Clone(skipLateContinuations), parent)
		}
	}
	props.Configure(actor.WithContextDecorator(decorate), actor.WithSpawnMiddleware(inherit))
}

// A skippingContext is the context of one actor of a task. Future is a type parameter because it is
// a pointer in some supported versions of Proto.Actor, and an interface in others.
type skippingContext[Future any] struct {
	actor.Context
	reenterAfter func(Future, func(any, error)) // the method of Context
	stopping     atomic.Bool                    // the next actor with the same ID may read it
}

func newSkippingContext[Future any](ctx actor.Context, reenterAfter func(Future, func(any, error))) actor.Context {
	// The type implements actor.Context only for the inferred Future, which the compiler cannot see.
	return any(&skippingContext[Future]{Context: ctx, reenterAfter: reenterAfter}).(actor.Context)
}

func (c *skippingContext[Future]) Receive(envelope *actor.MessageEnvelope) {
	if _, ok := envelope.Message.(*actor.Stopping); ok {
		c.stopping.Store(true)
	}
	c.Context.Receive(envelope)
}

func (c *skippingContext[Future]) ReenterAfter(future Future, continuation func(any, error)) {
	c.reenterAfter(future, func(result any, err error) {
		if !c.stopping.Load() {
			continuation(result, err)
		}
	})
}

// Forward ignores the messages that concern only this actor. Proto.Actor refuses to forward a system
// message, but fails to recognize one in a decorated context. A forwarded Stopping would make an
// actor that is still running skip its continuations.
func (c *skippingContext[Future]) Forward(to *actor.PID) {
	switch c.Message().(type) {
	case actor.SystemMessage, *actor.Stopping:
		return
	}
	c.Context.Forward(to)
}
