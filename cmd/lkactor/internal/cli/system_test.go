package cli

import (
	"testing"

	"github.com/asynkron/protoactor-go/actor"
)

func TestActorSystemKeepsItsOwnProcessesInOneMap(t *testing.T) {
	registry := NewActorSystem().ProcessRegistry
	for _, name := range []string{"deadletter", "eventstream"} {
		if _, ok := registry.Get(actor.NewPID(registry.Address, name)); !ok {
			t.Errorf("the process %s is lost", name)
		}
	}
	if buckets := registry.LocalPIDs.LocalPIDs; len(buckets) != 1 || len(buckets[0]) != 1 {
		t.Errorf("got %d buckets of %d maps", len(buckets), len(buckets[0]))
	}
}
