package job

import (
	"time"

	"github.com/asynkron/protoactor-go/actor"
)

const (
	placeholderName = "lkactor-placeholder"
	probeTimeout    = time.Second
)

// probe is answered once an actor has handled the messages before it.
var probe any = new(actor.Touch)

// postponeStop keeps an actor that is stopping or restarting alive until ready has returned, and the
// actor has handled the messages that were sent by then. Otherwise a child's Terminated would
// overtake the child's last reports, and end the actor. patient is asked before each probeTimeout
// of that wait.
//
// Proto.Actor waits only for children, so the actor gets a placeholder child, which postponeStop
// returns. The actor receives its Terminated at the end.
func postponeStop(ctx actor.Context, ready func(), patient func() bool) *actor.PID {
	system, self := ctx.ActorSystem(), ctx.Self()
	placeholder := actor.NewFuture(system, probeTimeout).PID() // it ignores Stop, unlike an actor
	spawn := func(*actor.ActorSystem, string, *actor.Props, actor.SpawnerContext) (*actor.PID, error) {
		return placeholder, nil
	}
	_, _ = ctx.SpawnNamed(actor.PropsFromFunc(func(actor.Context) {}, actor.WithSpawnFunc(spawn)), placeholderName)
	process, _ := system.ProcessRegistry.Get(self)
	go func() {
		ready()
		for answered := false; !answered && patient(); {
			answer := actor.NewFuture(system, probeTimeout)
			go process.SendUserMessage(self, &actor.MessageEnvelope{Message: probe, Sender: answer.PID()}) // it can block
			answered = answer.Wait() == nil
		}
		process.SendSystemMessage(self, &actor.Terminated{Who: placeholder})
	}()
	return placeholder
}
