package deadlock

import "github.com/asynkron/protoactor-go/actor"

// An Actor owns the [Graph] of one engine, and responds to the sender of each request. The zero
// value is ready to be spawned.
type Actor struct {
	graph Graph
}

// Receive implements actor.Actor.
func (a *Actor) Receive(ctx actor.Context) {
	switch ctx.Message().(type) {
	case actor.SystemMessage, actor.AutoReceiveMessage:
		return
	}
	response, err := a.graph.Handle(ctx.Message(), new(Response))
	if err != nil {
		response = err
	}
	if ctx.Sender() != nil {
		ctx.Respond(response)
	}
}
