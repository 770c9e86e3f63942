package job

import (
	"context"
	"time"

	"github.com/asynkron/protoactor-go/actor"
)

const (
	placeholderName = "lkactor-placeholder"
	probeTimeout    = time.Second
)

// A probe is a message whose recipient calls answer, to show that it has handled the earlier ones.
type probe struct{ answer func() }

// postponeStop keeps an actor from finishing a stop or a restart until ready has returned, and the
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
		awaitMailbox(process, self, patient)
		process.SendSystemMessage(self, &actor.Terminated{Who: placeholder})
	}()
	return placeholder
}

// afterBacklog has an actor call fn once it has reached the messages that are sent from now on.
func afterBacklog(ctx actor.Context, fn func()) {
	process, _ := ctx.ActorSystem().ProcessRegistry.Get(ctx.Self())
	sent, cancel := context.WithTimeout(context.Background(), probeTimeout) // the mailbox may be full
	go func() {
		defer cancel()
		process.SendUserMessage(ctx.Self(), &probe{fn})
	}()
	<-sent.Done()
}

// awaitMailbox waits until an actor has answered a probe, or patient returns false. It repeats the
// probe, which a full mailbox can drop. A late answer counts, because a busy actor may give no other.
func awaitMailbox(process actor.Process, pid *actor.PID, patient func() bool) {
	answered, answer := context.WithCancel(context.Background())
	defer answer()
	for answered.Err() == nil && patient() {
		go process.SendUserMessage(pid, &probe{answer}) // it can block
		select {
		case <-answered.Done():
		case <-time.After(probeTimeout):
		}
	}
}
