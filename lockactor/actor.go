package lockactor

import (
	"context"
	"runtime/pprof"

	"github.com/asynkron/protoactor-go/actor"
)

// An Actor owns one [Lock] at a time, and responds to the sender of each request. The zero value is
// ready to be spawned, and waits for a [Load].
//
// While its lock is in use, the actor labels its goroutine lock=NAME for the profiler. The label
// lasts between messages only if the actor's dispatcher has a dedicated goroutine.
type Actor struct {
	// Response, if not nil, is reused for every command. The sender must then be done with one
	// response before it sends the next command.
	Response *Response

	lock    Lock
	labeled bool
}

// Receive implements actor.Actor.
func (a *Actor) Receive(ctx actor.Context) {
	request := ctx.Message()
	switch request.(type) {
	case actor.SystemMessage, actor.AutoReceiveMessage:
		return
	}
	r := a.Response
	if r == nil {
		r = new(Response)
	}
	response, err := a.lock.Handle(request, r)
	if err != nil {
		response = err
	}
	a.updateLabel()
	if ctx.Sender() != nil {
		ctx.Respond(response)
	}
}

func (a *Actor) updateLabel() {
	if a.labeled == a.lock.inUse() {
		return
	}
	a.labeled = a.lock.inUse()
	labels := context.Background()
	if a.labeled {
		labels = pprof.WithLabels(labels, pprof.Labels("lock", a.lock.name))
	}
	pprof.SetGoroutineLabels(labels)
}
