package job_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/job"
)

type exporter struct {
	session *actor.PID
	done    chan<- error
}

func (e *exporter) Receive(ctx actor.Context) {
	switch msg := ctx.Message().(type) {
	case *actor.Started:
		ctx.Send(e.session, &job.Acquire{Lock: "exports/daily"})
	case *job.Granted:
		fmt.Println("exporting with token", msg.Lease.Token())
		ctx.Send(e.session, &job.Release{Lease: msg.Lease})
		e.done <- nil
	case *job.Failed:
		e.done <- msg.Err
	}
}

func Example() {
	system := actor.NewActorSystem()
	engine, err := actors.Start(system, actors.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer engine.Stop(context.Background())

	done := make(chan error, 1)
	newJob := func(session *actor.PID) actor.Actor { return &exporter{session: session, done: done} }
	pid := system.Root.Spawn(actor.PropsFromProducer(job.Producer(engine.Client(), "etl-a", newJob)))
	if err := errors.Join(<-done, system.Root.StopFuture(pid).Wait()); err != nil {
		log.Fatal(err)
	}
	// Output: exporting with token 1
}
