package clientactor_test

import (
	"fmt"
	"log"
	"log/slog"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/clientactor"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// A client actor runs on its own. Sequence numbers let its session recognize retried and delayed
// acquires.
func Example() {
	quiet := func(*actor.ActorSystem) *slog.Logger { return slog.New(slog.DiscardHandler) }
	system := actor.NewActorSystem(actor.WithLoggerFactory(quiet))
	props := actor.PropsFromProducer(func() actor.Actor { return new(clientactor.Actor) })
	client := system.Root.Spawn(props)
	defer system.Root.Stop(client)

	for _, request := range []any{
		&clientactor.KeepAlive{Now: 0},
		&clientactor.Load{Session: &clientactor.SessionState{TTL: 15, Deadline: 15}},
		&clientactor.Acquire{Now: 1, Seq: 2, Claims: []lease.Claim{{Lock: "exports/daily"}}},
		&clientactor.Acquire{Now: 2, Seq: 2, Claims: []lease.Claim{{Lock: "exports/daily"}}},
		&clientactor.Acquire{Now: 3, Seq: 1, Claims: []lease.Claim{{Lock: "catalog"}}},
	} {
		response, err := system.Root.RequestFuture(client, request, time.Minute).Result()
		if err != nil {
			log.Fatal(err)
		}
		switch r := response.(type) {
		case *clientactor.Response:
			fmt.Println(r.Verdict, "deadline:", r.Summary.Session.Deadline)
		case error:
			fmt.Println(r)
		}
	}
	// Output:
	// clientactor: no session is open; send a *clientactor.Load with a Session first
	// accepted deadline: 15
	// accepted deadline: 16
	// retry deadline: 17
	// stale deadline: 17
}
