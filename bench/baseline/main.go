// Baseline measures acquire+release cycles per second through the Go client. The script "run"
// builds it against this tree and against commit 8f47bcb, the last one without sessions, and
// alternates between the two.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/asynkron/protoactor-go/actor"
)

func main() {
	server := flag.String("server", "", "address of a server (default: an embedded engine)")
	sessions := flag.Int("sessions", 1, "number of concurrent sessions")
	locks := flag.Int("locks", 1, "number of locks that the sessions share")
	duration := flag.Duration("duration", time.Second, "how long to measure")
	flag.Parse()

	system := actor.NewActorSystem(actor.WithLoggerFactory(func(*actor.ActorSystem) *slog.Logger {
		return slog.New(slog.DiscardHandler)
	}))
	open := connect(context.Background(), system, *server)
	var cycles atomic.Int64
	var stop atomic.Bool
	var opened, stopped sync.WaitGroup
	opened.Add(*sessions)
	for i := range *sessions {
		stopped.Go(func() {
			cycle := open(fmt.Sprint("job-", i), fmt.Sprint("lock-", i%*locks))
			for opened.Done(); !stop.Load(); cycles.Add(1) {
				if err := cycle(); err != nil {
					log.Fatal(err)
				}
			}
		})
	}
	opened.Wait()
	time.Sleep(*duration / 2) // warm up
	start, before := time.Now(), cycles.Load()
	time.Sleep(*duration)
	fmt.Printf("%.0f\n", float64(cycles.Load()-before)/time.Since(start).Seconds())
	stop.Store(true)
	stopped.Wait()
}

// An opener opens a session and returns a function that acquires and releases a lock.
type opener func(name, lock string) (cycle func() error)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
