// Package systemtest supports lkactor's own tests by giving them an actor system. The package is
// plumbing, with no compatibility promise.
//
// In a bubble, a test that touches an actor's state and then sleeps must send the actor a message in
// between. Otherwise the race detector sometimes reports a race, because synctest.Wait does not order
// the access before what a timer starts.
package systemtest

import (
	"log/slog"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	cmap "github.com/orcaman/concurrent-map"
)

// New returns an actor system that logs nothing, unless the options include [Logger].
//
// A test that uses a synctest bubble must call New inside the bubble, with the bubble's t. After a
// dead letter, Proto.Actor throttles its log with a goroutine that nothing can stop, and a bubble
// panics if it ends before that goroutine. In a bubble, New therefore adds a cleanup that lets a
// minute pass. That also ends the requests that a test has delayed.
func New(t testing.TB, options ...actor.ConfigOption) *actor.ActorSystem {
	defaults := []actor.ConfigOption{
		Logger(slog.New(slog.DiscardHandler)),
		// With the default of a second, goleak would find the throttle's goroutine.
		actor.WithDeadLetterThrottleInterval(time.Millisecond),
	}
	if inBubble() {
		t.Cleanup(func() { time.Sleep(time.Minute) })
	}
	return actor.NewActorSystem(append(defaults, options...)...)
}

// inBubble reports whether the clock is that of a synctest bubble, which has no monotonic reading.
func inBubble() bool {
	now := time.Now()
	return now == now.Round(0) //nolint:staticcheck // Equal would ignore the difference
}

// ShrinkRegistries makes actor systems much cheaper to create and to collect, for a package whose
// tests create hundreds. A system's registry has 1,024 buckets, and this gives each of them one map
// instead of 32. Call it from TestMain, because it breaks the systems that already exist.
func ShrinkRegistries() { cmap.SHARD_COUNT = 1 }

// Logger makes an actor system write to log.
func Logger(log *slog.Logger) actor.ConfigOption {
	return actor.WithLoggerFactory(func(*actor.ActorSystem) *slog.Logger { return log })
}
