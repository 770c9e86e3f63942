package durable

import (
	"path/filepath"
	"testing"

	"github.com/leasekeeper/lkactor/actors/durable/internal/disk"
)

func TestMemberStopsIfOthersWereRolledBack(t *testing.T) {
	t.Parallel()
	// Each case interrupts the member that keeps its directory, and returns how to resume it.
	interruptions := map[string]func(*testing.T, *cluster, *member) func(){
		"partitioned": func(_ *testing.T, c *cluster, a *member) func() {
			c.isolate(a, true)
			return func() { c.isolate(a, false) }
		},
		"restarted": func(_ *testing.T, c *cluster, a *member) func() {
			c.crash(a)
			return func() { c.start("a") }
		},
		"restarted after a snapshot": func(t *testing.T, c *cluster, a *member) func() {
			must(t, a.snapshot(t.Context()))
			c.crash(a)
			return func() { c.start("a") }
		},
		"killed": func(t *testing.T, c *cluster, a *member) func() {
			c.crash(a)
			log, err := disk.Open(filepath.Join(a.dir, logFile), disk.Options{})
			must(t, err)
			must(t, log.SetUint64([]byte(appliedKey), 0))
			must(t, log.Close())
			return func() { c.start("a") }
		},
	}
	for name, interrupt := range interruptions {
		runBubble(t, name, func(t *testing.T) {
			c := newCluster(t, Options{})
			c.lead("a").acquire("L")
			c.converge()
			var rollBacks []func()
			for _, name := range []string{"b", "c"} {
				rollBacks = append(rollBacks, copyDir(t, c.members[name].dir))
			}
			a := c.members["a"]
			a.acquire("later")
			a.acquire("last")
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
	runBubble(t, "follower", func(t *testing.T) {
		c := newCluster(t, Options{})
		c.lead("a").acquire("L")
		c.converge()
		b := c.members["b"]
		b.stop()
		restarted := c.start("b")
		equal(t, "committed index", restarted.stored.committed, b.raft.AppliedIndex())
	})
}
