package cli

import (
	"log/slog"

	"github.com/asynkron/protoactor-go/actor"
	cmap "github.com/orcaman/concurrent-map"
)

// Each bucket of Proto.Actor's registry would have 32 maps.
func init() { cmap.SHARD_COUNT = 1 }

// NewActorSystem returns an actor system that writes no log of its own.
//
// Its registry is one map. Proto.Actor has 1,024 buckets for programs that spawn concurrently, but in
// all our commands only the sequencer spawns many actors, and would miss the cache for each.
func NewActorSystem() *actor.ActorSystem {
	system := actor.NewActorSystem(actor.WithLoggerFactory(func(*actor.ActorSystem) *slog.Logger {
		return slog.New(slog.DiscardHandler)
	}))
	registry := system.ProcessRegistry.LocalPIDs
	for _, bucket := range registry.LocalPIDs[1:] {
		if !bucket.IsEmpty() { // it has one of the system's own processes
			registry.LocalPIDs[0].MSet(bucket.Items())
		}
	}
	registry.LocalPIDs = registry.LocalPIDs[:1]
	return system
}
