package replay

import (
	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
)

// newActorSystem returns an actor system whose registry has one bucket. Proto.Actor has 1,024 for
// programs that spawn concurrently, but in a replay only the sequencer spawns actors, and would
// miss the cache for each.
func newActorSystem() *actor.ActorSystem {
	system := cli.NewActorSystem()
	registry := system.ProcessRegistry.LocalPIDs
	for _, bucket := range registry.LocalPIDs[1:] {
		if !bucket.IsEmpty() { // it has one of the system's own processes
			registry.LocalPIDs[0].MSet(bucket.Items())
		}
	}
	registry.LocalPIDs = registry.LocalPIDs[:1]
	return system
}
