package clientactor

import "github.com/asynkron/protoactor-go/actor"

// An Actor owns one [ClientState], and responds to the sender of each request. The zero value is
// ready to be spawned. Once its client is idle, an actor is as good as new and can serve another.
type Actor struct {
	state ClientState
}

// Receive implements actor.Actor.
func (a *Actor) Receive(ctx actor.Context) {
	switch ctx.Message().(type) {
	case actor.SystemMessage, actor.AutoReceiveMessage:
		return
	}
	response, err := a.state.Handle(ctx.Message(), new(Response))
	if err != nil {
		response = err
	}
	if ctx.Sender() != nil {
		ctx.Respond(response)
	}
}
