package deadlock

import "github.com/asynkron/protoactor-go/actor"

// An Actor owns the [Graph] of one engine, and responds to the sender of each request. The zero
// value is ready to be spawned.
type Actor struct {
	// Response, if not nil, is reused for every command. The sender must then be done with one
	// response before it sends the next command.
	Response *Response

	graph Graph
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
	response, err := a.graph.Handle(request, r)
	if err != nil {
		response = err
	}
	if ctx.Sender() != nil {
		ctx.Respond(response)
	}
}
