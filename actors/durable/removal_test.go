package durable

import (
	"bytes"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/leasekeeper/lkactor/actors/durable/internal/join"
	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/durable/internal/node"
)

// restartEmpty restarts a member on a new directory.
func (c *cluster) restartEmpty(name string) *testMember {
	c.members[name].stop()
	must(c.t, os.RemoveAll(c.members[name].dir))
	return c.start(name)
}

func TestRemovedNameCannotBeAddedAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		a := c.lead("a")
		must(t, a.RemoveMember(t.Context(), "c"))
		wantError(t, a.AddMember(t.Context(), "c", address("z")), "cannot be used again") // nothing runs there
		refused := c.restartEmpty("c")
		wantError(t, a.AddMember(t.Context(), "c", address("c")), "cannot be used again", "new name")
		wantError(t, a.ReplaceMember(t.Context(), "c", address("c")), "cannot be used again", "new name")
		equal(t, "members", a.memberList(), "a b")
		refused.wantWaiting("its directory is empty")

		refused.stop()
		delete(c.members, "c")
		delete(c.addresses, "c")
		c.addresses["d"] = address("c")
		c.start("d")
		must(t, a.AddMember(t.Context(), "d", address("c")))
		c.lead("d").acquire("L")
	})
}

func TestRestoredClusterHasNoRemovedNames(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		old := newCluster(t, Config{})
		leader := old.lead("a")
		must(t, leader.RemoveMember(t.Context(), "c"))
		backup := leader.backUp()
		old.stopAll()

		c := newStoppedCluster(t, "a", "b", "c")
		_, err := Restore(filepath.Join(c.dir, "a"), bytes.NewReader(backup), 1000, Config{Member: "a"})
		must(t, err)
		c.startAll()
		must(t, c.leader().AddMember(t.Context(), "c", address("c")))
	})
}

func TestRemovalOvertakesAReplacement(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		a := c.lead("a")
		c.dir = tempDir(t)
		c.addresses["c"] = address("z")
		c.start("c")
		const latency = 50 * time.Millisecond
		c.network.between(address("z"), []string{address("a")}, func(r *route) { r.latency = latency })
		replaced := make(chan error)
		go func() { replaced <- a.ReplaceMember(t.Context(), "c", address("z")) }()

		// The leader learns only after another delay that its invitation was accepted.
		for !c.members["c"].parts.joiner.Report().Joined {
			time.Sleep(latency / 10)
		}
		must(t, a.RemoveMember(t.Context(), "c"))
		wantError(t, <-replaced, "cannot be used again")
		equal(t, "members", a.memberList(), "a b")
	})
}

func TestReplacedDirectoryCannotBeAddedAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		a := c.lead("a")
		c.dir = tempDir(t)
		c.addresses["c"] = address("z")
		c.start("c")
		must(t, a.ReplaceMember(t.Context(), "c", address("z")))
		wantError(t, a.ReplaceMember(t.Context(), "c", address("c")), "its directory belongs to a member that was removed")
	})
}

func TestLaggingMemberFollowsALeaderThatHasKeptAName(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newStoppedCluster(t, "a", "b", "c", "d", "e")
		c.startAll()
		a := c.lead("a")
		c.members["d"].stop()
		c.restartEmpty("c")
		must(t, a.ReplaceMember(t.Context(), "c", address("c")))
		must(t, a.TransferLeader(t.Context(), "c"))
		lagging := c.start("d")
		c.converge()
		equal(t, "leader", lagging.Leader(), "c")
	})
}

// A log may hold the return of a removed name, although no leader proposes one any more.
func TestNameThatHasReturnedStaysValid(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := newStoppedCluster(t, "a", "b", "c", "d")
		c.startAll()
		a := c.lead("a")
		must(t, a.RemoveMember(ctx, "c"))
		c.members["d"].stop()
		delete(c.members, "d")
		returned := c.restartEmpty("c").parts.self
		must(t, join.Invite(ctx, a.parts.dialer, returned))
		n := a.parts.node
		must(t, n.ChangeMembers(ctx, n.View(), n.Members(), member.Change{Kind: member.AddLearner, Member: returned}))
		must(t, a.AddMember(ctx, "c", address("c")))
		c.lead("c").acquire("L")

		// A member that has missed the return needs another leader, once.
		lagging := c.start("d")
		time.Sleep(10 * c.timeout)
		wantError(t, lagging.Ready(), "has no leader")
		must(t, a.TransferLeader(ctx, "a"))
		c.converge()
		c.lead("c")
		lagging.acquire("M")

		c.stopAll()
		c.startAll()
		c.lead("c").acquire("N")
		c.lead("a")
		c.restartEmpty("c")
		must(t, c.leader().ReplaceMember(ctx, "c", address("c")))
	})
}

// A lossyNetwork drops some of Raft's messages.
type lossyNetwork struct {
	node.Network
	drops func(*raftpb.Message) bool
}

func (n lossyNetwork) Send(m *raftpb.Message) {
	if !n.drops(m) {
		n.Network.Send(m)
	}
}

// interruptRemoval starts a cluster of a and b in which L is held, and changes its leader while b
// is being removed. Member b wins, commits its own removal and steps down, and a does not learn of
// the commit. If stop is set, both members are stopped before the network recovers.
func interruptRemoval(t *testing.T, stop bool) *cluster {
	const healthy, responsesLost, commitLost = 0, 1, 2
	var phase atomic.Int32
	var committed atomic.Uint64
	c := newStoppedCluster(t, "a", "b")
	c.intercept = func(name string, network node.Network) node.Network {
		return lossyNetwork{network, func(m *raftpb.Message) bool {
			switch {
			case phase.Load() == healthy:
				return false
			case name == "a":
				return m.GetType() == raftpb.MsgPreVote // so that b wins
			}
			return phase.Load() == responsesLost || m.GetCommit() > committed.Load()
		}}
	}
	c.startAll()
	a := c.lead("a")
	b := c.members["b"]
	a.acquire("L")

	committed.Store(a.applied())
	phase.Store(responsesLost)
	n := a.parts.node
	removal := member.Change{Kind: member.Remove, Member: b.parts.self}
	_ = n.ChangeMembers(t.Context(), n.View(), n.Members(), removal) // it cannot commit
	eventually(t, "the loss of the leader", func() bool { return !a.isLeader() })
	phase.Store(commitLost)
	eventually(t, "b to remove itself", func() bool { return b.parts.node.Members().IsRemoved(b.parts.self.ID) })
	equal(t, "members that a knows", len(n.Members().Members), 2)

	if stop {
		c.stopAll()
	}
	phase.Store(healthy)
	return c
}

func TestRemovedVoterElectsTheLastOne(t *testing.T) {
	t.Parallel()
	runBubble(t, "running", func(t *testing.T) {
		c := interruptRemoval(t, false)
		equal(t, "holders", c.leader().lock("L").HolderCount, 1)
		equal(t, "members", c.leader().memberList(), "a")
	})
	runBubble(t, "started again", func(t *testing.T) {
		c := interruptRemoval(t, true)
		a := c.start("a")
		time.Sleep(10 * c.timeout)
		equal(t, "a leads without b", a.isLeader(), false)
		c.start("b")
		equal(t, "holders", c.leader().lock("L").HolderCount, 1)
		equal(t, "members", c.leader().memberList(), "a")
	})
}

func TestLastVoterCanBeRestoredWithoutTheRemovedOne(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := interruptRemoval(t, true)
		var backup bytes.Buffer
		must(t, BackupDir(t.Context(), c.members["a"].dir, nil, &backup))
		dir := tempDir(t)
		must(t, restore(dir, backup.Bytes(), 1000))
		a := start(t, dir, Config{})
		equal(t, "holders", a.lock("L").HolderCount, 1)
		equal(t, "token", a.acquire("new").Lease.Token, 1001)
	})
}
