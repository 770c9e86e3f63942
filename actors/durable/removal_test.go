package durable

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors/durable/internal/join"
	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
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
