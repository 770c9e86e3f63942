package durable

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/leasekeeper/lkactor/actors/durable/internal/node"
)

// A deafNetwork drops the messages to one member.
type deafNetwork struct {
	node.Network
	deaf *atomic.Uint64 // an ID, or 0
}

func (n deafNetwork) Send(m *raftpb.Message) {
	if m.GetTo() != n.deaf.Load() {
		n.Network.Send(m)
	}
}

func TestStatusShowsMemberThatHearsNoLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var deaf atomic.Uint64
		c := newStoppedCluster(t, "a", "b", "c")
		c.intercept = func(_ string, network node.Network) node.Network { return deafNetwork{network, &deaf} }
		c.startAll()
		leader := c.leader()
		behind := c.next(leader)
		time.Sleep(10 * time.Second)
		c.converge()

		deaf.Store(behind.parts.self.ID)
		leader.acquire("L")
		synctest.Wait() // the response can overtake the applied index
		lag := leader.applied() - behind.applied()
		equal(t, "the member lags", lag > 0, true)
		equal(t, "lag in its own status", behind.statusOf(behind).Lag, lag)

		time.Sleep(5 * time.Second) // less than the time until the leader logs a tick
		equal(t, "lag in its own status without a leader", behind.statusOf(behind).Lag, lag)
		wantError(t, leader.problemOf(behind), "has no leader")
	})
}

func TestStatusNoticesAFirewallAtTheCalledMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Options{})
		leader := c.leader()
		blocked := c.next(leader)
		time.Sleep(10 * time.Second)
		c.network.dropDials(func(_, to string) bool { return to == address(blocked.Member()) })
		time.Sleep(10 * time.Second)

		must(t, blocked.Ready())
		wantError(t, errors.New(blocked.statusOf(blocked).Error), "cannot open a new connection")
		equal(t, "the leader's error about itself", leader.statusOf(leader).Error, "")
	})
}

func TestStatusListsServersThatWereNeverAdded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newStoppedCluster(t, "a", "b", "c")
		a := c.startAlone("a")
		c.start("b")
		c.start("c")
		c.leader()
		notAdded := func() (names string) {
			status, err := a.Status(t.Context())
			must(t, err)
			for _, m := range status.NotAdded {
				names += m.Name
			}
			return names
		}
		equal(t, "at the start", notAdded(), "bc")
		must(t, a.AddMember(t.Context(), "b", address("b")))
		equal(t, "after adding b", notAdded(), "c")
		must(t, a.RemoveMember(t.Context(), "b"))
		equal(t, "after removing b", notAdded(), "c")
	})
}
