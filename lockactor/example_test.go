package lockactor_test

import (
	"fmt"
	"log"
	"log/slog"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/lockactor"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// A lock actor runs on its own. A release passes the lock to the first waiter, with the next token.
func Example() {
	quiet := func(*actor.ActorSystem) *slog.Logger { return slog.New(slog.DiscardHandler) }
	system := actor.NewActorSystem(actor.WithLoggerFactory(quiet))
	props := actor.PropsFromProducer(func() actor.Actor { return new(lockactor.Actor) })
	lock := system.Root.Spawn(props)
	defer system.Root.Stop(lock)

	a := &lease.ClientInfo{Name: "etl-a", Age: 1}
	b := &lease.ClientInfo{Name: "etl-b", Age: 2}
	for _, request := range []any{
		&lockactor.Load{State: lockactor.State{Name: "exports/daily"}},
		&lockactor.Acquire{Client: a},
		&lockactor.Acquire{Client: b},
		&lockactor.Acquire{Client: b},
		&lockactor.Release{Client: a},
		&lockactor.Describe{MaxHolders: 1},
	} {
		response, err := system.Root.RequestFuture(lock, request, time.Minute).Result()
		if err != nil {
			log.Fatal(err)
		}
		switch r := response.(type) {
		case *lockactor.Response:
			fmt.Println("holders:", r.Summary.Holders, "waiters:", r.Summary.Waiters)
		case *lockactor.Description:
			fmt.Println(r.Holders[0].Client.Name, "has token", r.Holders[0].Token)
		case error:
			fmt.Println(r)
		}
	}
	// Output:
	// holders: 0 waiters: 0
	// holders: 1 waiters: 0
	// holders: 1 waiters: 1
	// lockactor: client "etl-b" already holds or awaits lock "exports/daily"
	// holders: 1 waiters: 0
	// etl-b has token 2
}
