package job

import (
	"github.com/asynkron/protoactor-go/actor"
	"github.com/asynkron/protoactor-go/ctxext"
)

// A memory is what an actor remembers across restarts. It lives in the actor's context, because
// one producer can serve several actors.
type memory struct {
	stopped  bool  // a job of Producer has stopped
	reported bool  // a job of Run has sent Done
	panicked error // the latest panic of a job of Run, or nil
	restarts int   // of a job of Run, after a panic
}

var (
	memoryID  = ctxext.NextContextExtensionID()
	paddingID = ctxext.NextContextExtensionID()
)

func (*memory) ExtensionID() ctxext.ContextExtensionID { return memoryID }

// padding makes room for a memory. Context.Get panics for an ID beyond the end of the context's
// table, and only Context.Set grows the table.
type padding struct{}

func (padding) ExtensionID() ctxext.ContextExtensionID { return paddingID }

func memoryOf(ctx actor.Context) *memory {
	ctx.Set(padding{})
	m, ok := ctx.Get(memoryID).(*memory)
	if !ok {
		m = new(memory)
		ctx.Set(m)
	}
	return m
}
