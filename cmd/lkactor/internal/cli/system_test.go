package cli

import "testing"

func TestActorSystemKeepsTheRegistryOfProtoActor(t *testing.T) {
	buckets := NewActorSystem().ProcessRegistry.LocalPIDs.LocalPIDs
	if len(buckets) == 1 || len(buckets[0]) == 1 {
		t.Errorf("got %d buckets of %d maps, want Proto.Actor's defaults", len(buckets), len(buckets[0]))
	}
}
