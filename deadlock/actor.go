package deadlock

import "github.com/asynkron/protoactor-go/actor"

// A Message asks an [Actor] to handle a command. The sender must not use the message until the
// actor has finished with it.
type Message struct {
	Command Command
	Reply   Reply
}

// An Actor owns the wait-for graph of one engine.
type Actor struct {
	Graph *Graph
}

// Receive handles a [*Message].
func (a *Actor) Receive(ctx actor.Context) {
	if m, ok := ctx.Message().(*Message); ok {
		a.Graph.Handle(&m.Command, &m.Reply)
	}
}
