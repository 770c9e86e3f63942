package durable

import (
	"os"
	"testing"
	"testing/synctest"
)

func TestMemberStopsIfOthersWereRolledBack(t *testing.T) {
	t.Parallel()
	// Each case interrupts the member that keeps its directory, and returns how to resume it.
	interruptions := map[string]func(*testing.T, *cluster, *testMember) func(){
		"partitioned": func(_ *testing.T, c *cluster, a *testMember) func() {
			c.isolate(a, true)
			return func() { c.isolate(a, false) }
		},
		"restarted": func(_ *testing.T, c *cluster, a *testMember) func() {
			c.crash(a)
			return func() { c.start("a") }
		},
		"restarted after a snapshot": func(t *testing.T, c *cluster, a *testMember) func() {
			must(t, a.snapshot(t.Context()))
			c.crash(a)
			return func() { c.start("a") }
		},
		"killed": func(t *testing.T, c *cluster, a *testMember) func() {
			// The copy lacks what the member had not written to its files yet.
			rollBack := copyDir(t, a.dir)
			c.crash(a)
			rollBack()
			return func() { c.start("a") }
		},
	}
	for name, interrupt := range interruptions {
		runBubble(t, name, func(t *testing.T) {
			c := newCluster(t, Config{})
			c.lead("a").acquire("L")
			c.converge()
			synctest.Wait()
			var rollBacks []func()
			for _, name := range []string{"b", "c"} {
				rollBacks = append(rollBacks, copyDir(t, c.members[name].dir))
			}
			a := c.members["a"]
			a.acquire("later")
			a.acquire("last")
			synctest.Wait()
			c.crash(c.members["b"])
			c.crash(c.members["c"])
			resume := interrupt(t, c, a)
			for _, rollBack := range rollBacks {
				rollBack()
			}
			c.start("b")
			c.start("c")
			c.leader().acquire("other")

			resume()
			wantError(t, c.members["a"].awaitFailure(), "other members were rolled back", "tokens may have repeated")
			// The member remembers, even if no leader contradicts it any more.
			c.crash(c.members["b"])
			c.crash(c.members["c"])
			restarted := c.start("a")
			wantError(t, restarted.awaitFailure(), "other members were rolled back")
			restored := restoreFromDir(t, a.dir)
			equal(t, "holders in its backup", restored.lock("last").HolderCount, 1)
		})
	}
}

func TestLastAppliedEntrySurvivesRestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		c.lead("a").acquire("L")
		c.converge()
		b := c.members["b"]
		c.stopAll()
		restarted := c.start("b")
		equal(t, "applied index without a leader", restarted.applied(), b.applied())
	})
}

func TestMemberStopsIfItWasRolledBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		a := c.lead("a")
		c.converge()
		synctest.Wait()
		b := c.members["b"]
		rollBack := copyDir(t, b.dir)
		a.acquire("L")
		c.converge()
		// The other two members can commit the entry while b's acknowledgment is still in its queue.
		// Without that acknowledgment, the leader would have no evidence of a rollback.
		synctest.Wait()
		b.stop()
		rollBack()
		wantError(t, c.start("b").awaitFailure(), b.dir+" is an old copy", "cluster replace")

		// A new leader does not know what the member has acknowledged, but the member remembers.
		must(t, a.TransferLeader(t.Context(), "c"))
		wantError(t, c.start("b").awaitFailure(), "is an old copy")
		wantError(t, verify(b.dir), "is an old copy")
		must(t, os.RemoveAll(b.dir))
		c.start("b")
		must(t, a.ReplaceMember(t.Context(), "b", address("b")))
		c.converge()
	})
}
