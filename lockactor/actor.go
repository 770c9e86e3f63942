package lockactor

import (
	"context"
	"runtime/pprof"

	"github.com/asynkron/protoactor-go/actor"
)

// A Message asks an [Actor] to handle a command. The sender must not use the message or the lock
// until the actor has finished with it.
type Message struct {
	// Lock is the recipient. It changes only when an idle actor is reused.
	Lock    *Lock
	Command Command
	Reply   Reply
}

// An Actor runs one lock for as long as that lock is in use, and can then be reused for another.
// It needs a dispatcher with a dedicated goroutine, which it labels lock=NAME for the profiler.
type Actor struct {
	lock *Lock // nil while the actor is idle
}

// Receive handles a [*Message].
func (a *Actor) Receive(ctx actor.Context) {
	m, ok := ctx.Message().(*Message)
	if !ok {
		return
	}
	if a.lock == nil {
		a.lock = m.Lock
		pprof.SetGoroutineLabels(pprof.WithLabels(context.Background(), pprof.Labels("lock", a.lock.name)))
	}
	a.lock.Handle(&m.Command, &m.Reply)
	if !a.lock.InUse() {
		a.lock = nil
		pprof.SetGoroutineLabels(context.Background())
	}
}
