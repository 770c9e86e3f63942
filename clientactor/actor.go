package clientactor

import "github.com/asynkron/protoactor-go/actor"

// An Actor owns one [ClientState], and responds to the sender of each request. The zero value is
// ready to be spawned. Once its client is idle, an actor is as good as new and can serve another.
type Actor struct {
	// Response, if not nil, is reused for every command. The sender must then be done with one
	// response before it sends the next command.
	Response *Response

	state ClientState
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
	response, err := a.state.Handle(request, r)
	if err != nil {
		response = err
	}
	if ctx.Sender() != nil {
		ctx.Respond(response)
	}
}
