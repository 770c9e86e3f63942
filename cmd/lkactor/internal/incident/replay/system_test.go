package replay

import (
	"testing"

	"github.com/asynkron/protoactor-go/actor"
)

func TestActorSystemKeepsItsOwnProcessesInOneBucket(t *testing.T) {
	registry := newActorSystem().ProcessRegistry
	for _, name := range []string{"deadletter", "eventstream"} {
		if _, ok := registry.Get(actor.NewPID(registry.Address, name)); !ok {
			t.Errorf("the process %s is lost", name)
		}
	}
	if n := len(registry.LocalPIDs.LocalPIDs); n != 1 {
		t.Errorf("got %d buckets, want 1", n)
	}
}
