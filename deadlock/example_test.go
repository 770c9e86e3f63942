package deadlock_test

import (
	"fmt"
	"log"
	"log/slog"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/deadlock"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// The deadlock actor runs on its own. Two clients each wait for the other's lock. The younger one
// is the victim, even though the older one closed the cycle.
func Example() {
	quiet := func(*actor.ActorSystem) *slog.Logger { return slog.New(slog.DiscardHandler) }
	system := actor.NewActorSystem(actor.WithLoggerFactory(quiet))
	props := actor.PropsFromProducer(func() actor.Actor { return new(deadlock.Actor) })
	graph := system.Root.Spawn(props)
	defer system.Root.Stop(graph)

	older := &lease.ClientInfo{Name: "older", Age: 1, Index: 0}
	younger := &lease.ClientInfo{Name: "younger", Age: 2, Index: 1}
	contend := func(lock string, holder, waiter *lease.ClientInfo) []lease.Event {
		return []lease.Event{
			{Type: lease.EventGranted, Lock: lock, Client: holder, Token: 1},
			{Type: lease.EventQueued, Lock: lock, Client: waiter},
		}
	}
	for _, request := range []any{
		&deadlock.Update{Lock: 0, Events: contend("warehouse", older, younger)},
		&deadlock.FindVictims{Requester: older},
		&deadlock.Update{Lock: 1, Events: contend("catalog", younger, older)},
		&deadlock.FindVictims{Requester: older},
	} {
		response, err := system.Root.RequestFuture(graph, request, time.Minute).Result()
		if err != nil {
			log.Fatal(err)
		}
		switch r := response.(type) {
		case *deadlock.Response:
			for _, victim := range r.Victims {
				fmt.Println("victim:", victim.Name)
			}
		case error:
			fmt.Println(r)
		}
	}
	// Output:
	// deadlock: client "older" is not queued for any lock
	// victim: younger
}
