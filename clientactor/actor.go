package clientactor

import "github.com/asynkron/protoactor-go/actor"

// A Message asks an [Actor] to handle a command. The sender must not use the message or the client
// until the actor has finished with it.
type Message struct {
	// Client is the recipient. It changes only when an idle actor is reused.
	Client  *Client
	Command Command
	Verdict Verdict // the reply
}

// An Actor runs one client for as long as that client is in use, and can then be reused for
// another.
type Actor struct {
	client *Client // nil while the actor is idle
}

// Receive handles a [*Message].
func (a *Actor) Receive(ctx actor.Context) {
	m, ok := ctx.Message().(*Message)
	if !ok {
		return
	}
	if a.client == nil {
		a.client = m.Client
	}
	m.Verdict = a.client.Handle(&m.Command)
	if !a.client.InUse() {
		a.client = nil
	}
}
