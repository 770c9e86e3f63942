package job

import (
	"slices"

	"github.com/asynkron/protoactor-go/actor"
)

// A memberContext is the context of one actor of a task. Future is a type parameter because it is a
// pointer in some supported versions of Proto.Actor, and an interface in others.
type memberContext[Future any] struct {
	actor.Context
	member       *member
	reenterAfter func(Future, func(any, error)) // the method of Context
	stopFuture   func(*actor.PID) Future        // likewise
}

func newMemberContext[Future any](
	ctx actor.Context, m *member, reenter func(Future, func(any, error)), stop func(*actor.PID) Future,
) actor.Context {
	// The type implements actor.Context only for the inferred Future, which the compiler cannot see.
	return any(&memberContext[Future]{Context: ctx, member: m, reenterAfter: reenter, stopFuture: stop}).(actor.Context)
}

func (c *memberContext[Future]) Receive(envelope *actor.MessageEnvelope) {
	c.member.receive(c.Context, envelope)
}

// ReenterAfter skips the continuation once the actor has begun to stop. Proto.Actor would run it
// after Stopped too, and even in the next actor with the same ID.
func (c *memberContext[Future]) ReenterAfter(future Future, continuation func(any, error)) {
	c.reenterAfter(future, func(result any, err error) {
		if !c.member.stopping.Load() && !c.member.failed {
			c.member.call(c.Context, func() { continuation(result, err) })
		}
	})
}

func (c *memberContext[Future]) Stop(pid *actor.PID) {
	c.noteStop(pid)
	c.Context.Stop(pid)
}

func (c *memberContext[Future]) StopFuture(pid *actor.PID) Future {
	c.noteStop(pid)
	return c.stopFuture(pid)
}

// noteStop records whether the actor stops itself; see [member.handle].
func (c *memberContext[Future]) noteStop(pid *actor.PID) {
	if c.Self().Equal(pid) {
		c.member.quit.Store(true)
	}
}

// Forward ignores the messages that concern only this actor. Proto.Actor refuses to forward a
// system message, but fails to recognize one in a decorated context. A forwarded Stopping or
// Stopped would silence an actor that is still running, and a Restarting would fail the task.
func (c *memberContext[Future]) Forward(to *actor.PID) {
	switch c.Message().(type) {
	case actor.SystemMessage, *actor.Restarting, *actor.Stopping, *actor.Stopped:
		return
	}
	c.Context.Forward(to)
}

// Children hides the placeholder, which is no actor.
func (c *memberContext[Future]) Children() []*actor.PID {
	isPlaceholder := func(p *actor.PID) bool { return p == c.member.placeholder }
	return slices.DeleteFunc(slices.Clone(c.Context.Children()), isPlaceholder)
}
