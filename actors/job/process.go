package job

import "github.com/asynkron/protoactor-go/actor"

// A job stops itself after Done. Proto.Actor unregisters it first, and only then sends Terminated
// to the parent. A parent that stops in between, as a scheduler does after its last Done, sends
// Stop to a job that no longer exists, and Proto.Actor logs a dead letter although all is well.
//
// The job cannot stay registered until the parent has handled Terminated, because the parent may
// reuse its name there. So the job's PID sends through a jobProcess, which drops such a Stop.

// A jobProcess passes each message to the process that is registered for its PID, as the PID itself
// would, but ignores a Stop if there is no such process. The price is that newer versions of
// Proto.Actor cannot see the job's mailbox, so their metric of mailbox lengths omits jobs.
type jobProcess struct{ registry *actor.ProcessRegistryValue }

// A lookup is a message that only makes a PID look up its process.
type lookup struct{}

// initProcess makes the PID of a new job use a jobProcess. A PID remembers the first process that
// it finds in the registry, so it sends one message under a temporary ID. Spawn has not returned
// yet, so no other goroutine has the PID.
func initProcess(ctx actor.Context) {
	system, self := ctx.ActorSystem(), ctx.Self()
	id := self.Id
	alias, isFree := system.ProcessRegistry.Add(jobProcess{system.ProcessRegistry}, id+"/lkactor-process")
	if !isFree {
		return // the job works without it
	}
	self.Id = alias.Id
	actor.NewRootContext(system, nil).Send(self, lookup{}) // avoids the host's middleware
	self.Id = id
	system.ProcessRegistry.Remove(alias)
}

func (p jobProcess) SendUserMessage(pid *actor.PID, message any) {
	if _, isLookup := message.(lookup); !isLookup {
		process, _ := p.registry.Get(pid)
		process.SendUserMessage(pid, message)
	}
}

func (p jobProcess) SendSystemMessage(pid *actor.PID, message any) {
	process, exists := p.registry.Get(pid)
	if _, isStop := message.(*actor.Stop); isStop && !exists {
		return
	}
	process.SendSystemMessage(pid, message)
}

func (p jobProcess) Stop(pid *actor.PID) {
	if process, exists := p.registry.Get(pid); exists {
		process.Stop(pid)
	}
}
