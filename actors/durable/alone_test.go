package durable

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/durable/internal/join"
	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
)

// copyDir copies a stopped member's directory, and returns a function that puts the copy back.
func copyDir(t *testing.T, dir string) (rollBack func()) {
	err := os.CopyFS(dir+".old", os.DirFS(dir))
	must(t, err)
	return func() {
		must(t, os.RemoveAll(dir))
		must(t, os.Rename(dir+".old", dir))
	}
}

// restoreInto creates the directory of member a from a backup in which the lock L is held.
func restoreInto(t *testing.T, dir string) {
	m := start(t, tempDir(t), Config{})
	m.acquire("L")
	var backup bytes.Buffer
	must(t, m.Backup(t.Context(), &backup))
	m.stop()
	_, err := Restore(dir, &backup, 1000, Config{})
	must(t, err)
}

func TestOneMemberClusterGrowsWithFullList(t *testing.T) {
	t.Parallel()
	cases := map[string]func(*testing.T, *cluster){
		"single server": func(t *testing.T, c *cluster) {
			m := start(t, filepath.Join(c.dir, "a"), Config{})
			m.acquire("L")
			m.stop()
		},
		"restored": func(t *testing.T, c *cluster) { restoreInto(t, filepath.Join(c.dir, "a")) },
		"shrunken": func(t *testing.T, c *cluster) {
			former := newStoppedCluster(t, "a", "y", "z")
			former.dir = c.dir
			former.startAll()
			a := former.lead("a")
			a.acquire("L")
			must(t, a.RemoveMember(t.Context(), "y"))
			must(t, a.RemoveMember(t.Context(), "z"))
			former.stopAll()
		},
	}
	for name, prepare := range cases {
		runBubble(t, name, func(t *testing.T) {
			c := newStoppedCluster(t, "a", "b", "c")
			prepare(t, c)
			a := c.start("a")
			a.wantWaiting("waits for b, c to confirm")
			c.start("b")
			a.wantWaiting("waits for c to confirm")
			a.wantWaiting("to serve at once")
			c.start("c")

			equal(t, "holders", a.lock("L").HolderCount, 1)
			equal(t, "members", a.memberList(), "a")
			for _, name := range []string{"b", "c"} {
				err := a.AddMember(t.Context(), name, address(name))
				must(t, err)
				equal(t, "cluster ID", c.members[name].ClusterID(), a.ClusterID())
			}
			c.converge()
			a.stop()
			equal(t, "holders", c.leader().lock("L").HolderCount, 1)
		})
	}
}

func TestRemovedMembersDoNotBlockTheLastOne(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		must(t, c.lead("b").RemoveMember(t.Context(), "c"))
		must(t, c.members["b"].TransferLeader(t.Context(), "a"))
		must(t, c.leader().RemoveMember(t.Context(), "b"))
		c.members["a"].stop()
		c.start("a").acquire("L")

		c.stopAll()
		c.start("a").acquire("M")

		c.members["a"].stop()
		must(t, os.RemoveAll(c.members["b"].dir))
		c.startAlone("b")
		c.start("a").wantWaiting(`member "b" holds another one`)
	})
}

func TestOneMemberClusterWaitsBesideAnother(t *testing.T) {
	t.Parallel()
	runBubble(t, "the old cluster is running", func(t *testing.T) {
		c := newCluster(t, Config{})
		c.converge()
		c.members["a"].stop()
		must(t, os.RemoveAll(c.members["a"].dir))
		restoreInto(t, c.members["a"].dir)
		c.start("a").wantWaiting(`member "b" holds another one`)
		err := c.leader().ReplaceMember(t.Context(), "a", address("a"))
		wantError(t, err, "keep the old one")
	})
	runBubble(t, "two single servers", func(t *testing.T) {
		c := newStoppedCluster(t, "a", "b")
		a := c.startAlone("a")
		c.startAlone("b").wantWaiting(`member "a" holds another one`)
		a.wantWaiting(`member "b" holds another one`)
	})
	runBubble(t, "a copy from before it grew", func(t *testing.T) {
		c := newStoppedCluster(t, "a", "b", "c")
		c.startAlone("a").stop()
		rollBack := copyDir(t, c.members["a"].dir)
		c.startAll()
		for _, name := range []string{"b", "c"} {
			err := c.leader().AddMember(t.Context(), name, address(name))
			must(t, err)
		}
		c.stopAll()
		rollBack()
		c.startAll()
		c.members["a"].wantWaiting("this is an old copy")
		err := c.leader().ReplaceMember(t.Context(), "a", address("a"))
		wantError(t, err, "this is an old copy")
	})
}

func TestWaitingDirectoryCannotFoundCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newStoppedCluster(t, "a", "b")
		a := c.start("a")
		a.stop()
		alone := &Cluster{Members: map[string]string{"a": address("a")}, network: host{c.network, address("a")}}
		_, err := tryStart(t, a.dir, Config{Cluster: alone}, actors.Config{})
		wantError(t, err, a.dir, "lists only this member")
	})
}

func TestE4_FollowersSayThatTheirFloorDoesNotApply(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newStoppedCluster(t, "a", "b", "c")
		c.startAll()
		c.lead("a")
		c.members["b"].stop()

		var log bytes.Buffer // the handler serializes its writes
		c.logger = slog.New(slog.NewTextHandler(&log, nil))
		c.floor = 5000
		c.start("b")
		time.Sleep(10 * time.Second)
		c.stopAll()
		equal(t, "lines", strings.Count(log.String(), "only the leader's token floor applies"), 1)
	})
}

func TestMembersLogWhenTheyHaveJoined(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer // the handler serializes its writes
		c := newStoppedCluster(t, "a", "b", "c")
		c.logger = slog.New(slog.NewTextHandler(&log, nil))
		c.startAll()
		id := c.lead("b").ClusterID()
		c.converge()
		c.stopAll()
		for name := range c.members {
			line := `"joined the cluster" member=` + name + " cluster_id=" + id
			equal(t, "lines with "+line, strings.Count(log.String(), line), 1)
		}
	})
}

func TestLoneMemberIsNotConfirmedByTheWrongMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newStoppedCluster(t, "a", "b")
		c.reportAs(member.Member{ID: 3, Name: "c", Address: address("b")}, func() join.Report { return join.Report{} })
		c.startAlone("a").wantWaiting(`holds a one-member cluster, but the member at ` + address("b") + ` is named "c"`)
	})
}
