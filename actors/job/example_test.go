package job_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/job"
)

func ExampleRun() {
	system := actor.NewActorSystem()
	engine, err := actors.Start(system, actors.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer engine.Stop(context.Background())

	task := job.Task{
		Name:  "etl-a",
		Locks: []string{"exports/daily"},
		Func: func(ctx context.Context, g *client.Group) error {
			fmt.Println("exporting with token", g.Lease("exports/daily").Token())
			return nil
		},
	}
	results := make(chan *job.Done, 1)
	scheduler := system.Root.Spawn(actor.PropsFromFunc(func(ctx actor.Context) {
		switch msg := ctx.Message().(type) {
		case *actor.Started:
			producer := job.Run(engine.Client(), task)
			ctx.Spawn(actor.PropsFromProducer(producer))
		case *job.Done:
			results <- msg
		}
	}))
	defer system.Root.Stop(scheduler)

	done := <-results
	if done.Err != nil {
		log.Fatal(done.Err)
	}
	fmt.Println(done.Name, "finished")
	// Output:
	// exporting with token 1
	// etl-a finished
}

type mover struct {
	session *actor.PID
	locks   []string
	held    []*job.Lease
	result  chan<- error
}

func (m *mover) Receive(ctx actor.Context) {
	switch msg := ctx.Message().(type) {
	case *actor.Started:
		m.proceed(ctx)
	case *job.Granted:
		m.held = append(m.held, msg.Lease)
		m.proceed(ctx)
	case *job.Failed:
		m.handleError(ctx, msg.Err)
	case *job.Lost:
		m.handleError(ctx, msg.Err)
	}
}

func (m *mover) proceed(ctx actor.Context) {
	if len(m.held) < len(m.locks) {
		ctx.Send(m.session, &job.Acquire{Lock: m.locks[len(m.held)]})
		return
	}
	// Work that takes long belongs on a goroutine, under the contexts of the leases.
	for _, l := range m.held {
		fmt.Println("moving", l.Lock(), "with token", l.Token())
	}
	m.result <- nil
	ctx.Stop(ctx.Self()) // closes the session, which releases the leases
}

func (m *mover) handleError(ctx actor.Context, err error) {
	if !errors.Is(err, client.ErrDeadlock) {
		m.result <- err
		ctx.Stop(ctx.Self())
		return
	}
	ctx.Send(m.session, &job.ReleaseAll{})
	m.held = nil
	m.proceed(ctx)
}

func ExampleProducer() {
	system := actor.NewActorSystem()
	engine, err := actors.Start(system, actors.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer engine.Stop(context.Background())

	result := make(chan error, 1)
	newJob := func(session *actor.PID) actor.Actor {
		return &mover{session: session, locks: []string{"source", "target"}, result: result}
	}
	producer := job.Producer(engine.Client(), "move", newJob)
	pid := system.Root.Spawn(actor.PropsFromProducer(producer))
	jobErr := <-result
	stopErr := system.Root.StopFuture(pid).Wait()
	if err := errors.Join(jobErr, stopErr); err != nil {
		log.Fatal(err)
	}
	// Output:
	// moving source with token 1
	// moving target with token 1
}
