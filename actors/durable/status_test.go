package durable

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/leasekeeper/lkactor/actors/durable/internal/node"
	"github.com/leasekeeper/lkactor/sequencer/machine"
)

func TestStatusShowsMemberThatHearsNoLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, filter := newFilteredCluster(t)
		leader := c.leader()
		behind := c.next(leader)
		time.Sleep(10 * time.Second)
		c.converge()

		filter.drop(behind)
		leader.acquire("L")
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
		c := newCluster(t, Config{})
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

func TestOneInboundConnectionIsEnoughForTheStatus(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		a := c.lead("a")
		c.network.dropDials(func(from, to string) bool { return from == address("b") && to == address("a") })
		// The success takes two round trips, and so arrives after the failure.
		c.network.between(address("a"), []string{address("c")}, func(r *route) { r.latency = c.timeout * 2 / 5 })
		equal(t, "the error about itself", a.statusOf(a).Error, "")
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

func TestStatusDescribesTheCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newStoppedCluster(t, "b")
		b := c.startAlone("b")
		elected := time.Now()
		time.Sleep(time.Second)
		equal(t, "the only member's address", b.statusOf(b).Address, address("b"))

		c.addresses["a"] = address("a")
		c.options.clockOffset = -time.Hour
		a := c.start("a")
		must(t, b.AddMember(t.Context(), "a", address("a")))
		equal(t, "members", b.memberList(), "a b")
		equal(t, "clock skew", b.statusOf(a).ClockSkew.AsDuration(), -time.Hour)
		equal(t, "newest version", b.statusOf(a).MaxVersion, machine.ClusterVersion)

		status, err := a.Status(t.Context()) // it has learned all of this from a snapshot
		must(t, err)
		equal(t, "leader", status.Leader, "b")
		equal(t, "time of the election", status.LeaderSince.AsTime(), elected.UTC())
		equal(t, "cluster ID", status.ClusterId, b.ClusterID())
		equal(t, "version", status.Version, machine.ClusterVersion)

		b.stop()
		equal(t, "the error about itself, with nobody to check it", a.statusOf(a).Error, "")
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		_, err = a.Status(canceled)
		wantError(t, err, context.Canceled.Error())
	})
}

// A slowMachine takes a while to apply an entry.
type slowMachine struct{ node.StateMachine }

func (m slowMachine) Apply(e *raftpb.Entry) error {
	time.Sleep(100 * time.Millisecond)
	return m.StateMachine.Apply(e)
}

func TestSingleServerQueriesNoFormerMembers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{NoHistory: true})
		a := c.lead("a")
		a.acquire("L")
		must(t, a.RemoveMember(t.Context(), "b"))
		must(t, a.RemoveMember(t.Context(), "c"))
		c.stopAll()

		slow := func(m node.StateMachine) node.StateMachine { return slowMachine{m} }
		a = start(t, a.dir, Config{NoHistory: true, intercept: slow})
		eventually(t, "the replay", func() bool { return a.applied() > 0 })
		equal(t, "members in the replayed log", len(a.parts.node.Members().Members), 3)
		equal(t, "members in the status", a.memberList(), "a")
		a.wantHistory("", "has no leader")
	})
}
