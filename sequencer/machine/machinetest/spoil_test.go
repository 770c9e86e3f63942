package machinetest

import (
	"testing"

	"github.com/leasekeeper/lkactor/lockactor"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

func TestResponseIsSpoiledByTheNextCommandToAnyLock(t *testing.T) {
	host := &spoilingHost{locks: responses[lockactor.Response]{spoil: spoilLockResponse}}
	a, b := host.SpawnLock(), host.SpawnLock()
	acquire := &lockactor.Acquire{Client: &lease.ClientInfo{Name: "job"}}
	result, err := a.Ask(&lockactor.Load{State: lockactor.State{Name: "A"}, Then: acquire})
	if err != nil {
		t.Fatal(err)
	}
	response := result.(*lockactor.Response)
	events := response.Events

	if _, err := a.Ask(&lockactor.Describe{}); err != nil || !response.OK || events[0].Token != 1 {
		t.Errorf("after a query: got %+v and error %v, want the grant", response, err)
	}
	if _, err := b.Ask(&lockactor.Load{State: lockactor.State{Name: "B"}}); err != nil {
		t.Fatal(err)
	}
	if response.OK || response.Lease.Token == 1 || events[0].Token == 1 {
		t.Errorf("after a command: got %+v, want nonsense", response)
	}
}
