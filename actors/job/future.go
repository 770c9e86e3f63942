package job

import "github.com/asynkron/protoactor-go/actor"

// A future is the process behind the PID of an [actor.Future]. Proto.Actor does not document that
// the process has this method, so a test checks it. Wait is no alternative, because a future wakes
// only one waiter.
type future interface {
	PipeTo(pids ...*actor.PID)
}

// onCompletion calls fn with the response or the error of f. The future's waiter and continuations
// run only after fn has returned, so fn must not block.
func onCompletion(system *actor.ActorSystem, f future, fn func(outcome any)) {
	registry := system.ProcessRegistry
	process := &outcomeProcess{registry: registry, fn: fn}
	pid, _ := registry.Add(process, "lkactor-outcome"+registry.NextId()) // the ID is unique
	f.PipeTo(pid)
}

// outcomeProcess is an actor.Process that passes one message to a function.
type outcomeProcess struct {
	registry *actor.ProcessRegistryValue
	fn       func(any)
}

func (p *outcomeProcess) SendUserMessage(self *actor.PID, msg any) {
	p.registry.Remove(self)
	p.fn(msg)
}

func (*outcomeProcess) SendSystemMessage(*actor.PID, any) {}

func (*outcomeProcess) Stop(*actor.PID) {}
