package bench_test

import (
	"context"
	"log/slog"
	"testing"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors"
)

// newSystem returns a silent actor system that is shut down when the test ends.
func newSystem(tb testing.TB) *actor.ActorSystem {
	discard := func(*actor.ActorSystem) *slog.Logger { return slog.New(slog.DiscardHandler) }
	system := actor.NewActorSystem(actor.WithLoggerFactory(discard))
	tb.Cleanup(system.Shutdown)
	return system
}

// startEngine returns an engine that is stopped when the test ends.
func startEngine(tb testing.TB, system *actor.ActorSystem, config actors.Config) *actors.Engine {
	engine, err := actors.Start(system, config)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := engine.Stop(context.Background()); err != nil {
			tb.Error(err)
		}
	})
	return engine
}
