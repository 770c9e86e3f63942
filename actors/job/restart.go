package job

import (
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/asynkron/protoactor-go/ctxext"
)

// A restartState is the part of an actor's state that survives restarts. It lives in the actor's
// context, because one producer can serve several actors.
type restartState struct {
	stopping bool  // the job has received Stopping
	reported bool  // the job has sent Done
	earlier  error // why a restart repeated the work, or nil
	restarts int   // after a panic
	progress progress
}

// progress is what a job's workers pass on to each other. Each owns it until it has ended.
type progress struct {
	plan     plan // nil until a worker needs it
	attempts int
	waited   time.Duration
}

var (
	restartStateID = ctxext.NextContextExtensionID()
	paddingID      = ctxext.NextContextExtensionID()
)

func (*restartState) ExtensionID() ctxext.ContextExtensionID { return restartStateID }

// padding makes room for a restartState. Context.Get panics for an ID beyond the end of the
// context's table, and only Context.Set grows the table.
type padding struct{}

func (padding) ExtensionID() ctxext.ContextExtensionID { return paddingID }

func restartStateOf(ctx actor.Context) *restartState {
	ctx.Set(padding{})
	state, ok := ctx.Get(restartStateID).(*restartState)
	if !ok {
		state = new(restartState)
		ctx.Set(state)
	}
	return state
}
