package durable

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/history"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func (m *testMember) readHistory(member string, firstCommand uint64) string {
	m.t.Helper()
	var file bytes.Buffer
	must(m.t, m.ReadHistory(m.t.Context(), member, firstCommand, &file))
	zip, err := gzip.NewReader(&file)
	must(m.t, err)
	text, err := io.ReadAll(zip)
	must(m.t, err)
	return string(text)
}

func TestAnyMemberServesEveryHistoryWithoutValues(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Options{History: true})
		leader := c.leader()
		token := leader.acquire("L").Lease.Token
		leader.do(&pb.WriteRequest{Lock: "L", Key: "k", Value: "SECRET", Token: token})
		c.converge()

		// The follower catches up from a snapshot, so its second file begins with the value.
		follower := c.next(leader)
		follower.stop()
		for range 3 {
			leader.acquire("M")
			must(t, leader.snapshot(t.Context()))
		}
		follower = c.start(follower.Member())
		c.converge()
		leader.acquire("M")
		c.converge()
		synctest.Wait()

		list, err := follower.ListHistory(t.Context())
		must(t, err)
		equal(t, "files", len(list.Files), 4)
		equal(t, "member", list.Member, follower.Member())
		equal(t, "applied", list.Applied, leader.records()[0].GetEngine().Applied)
		for _, file := range list.Files {
			for _, via := range []*testMember{leader, follower} {
				text := via.readHistory(file.Member, file.FirstCommand)
				if strings.Contains(text, "SECRET") || !strings.Contains(text, "(redacted)") {
					t.Errorf("%v through %s:\n%s", file, via.Member(), text)
				}
			}
		}

		wantError(t, follower.ReadHistory(t.Context(), "../"+leader.Member(), 1, io.Discard), "there is no member")
		wantError(t, follower.ReadHistory(t.Context(), leader.Member(), 2, io.Discard), "has no history-0")

		// An error from the decoder would quote the file.
		damaged := filepath.Join(leader.dir, historyDir, history.FileName(999))
		must(t, os.WriteFile(damaged, []byte("{\"lkactor\":3}\nSECRET\n"), 0o600))
		other := c.next(follower)
		if other == leader {
			other = c.next(leader)
		}
		other.stop()
		list, err = follower.ListHistory(t.Context())
		must(t, err)
		if len(list.Files) != 3 || len(list.Problems) != 2 || strings.Contains(fmt.Sprint(list), "SECRET") {
			t.Errorf("got %v, want the files of two members and two problems", list)
		}
	})
}

func TestLongHistoryOfAnotherMemberIsListed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Options{})
		leader := c.leader()
		dir := filepath.Join(leader.dir, historyDir)
		must(t, os.MkdirAll(dir, 0o700))
		first := filepath.Join(dir, history.FileName(1))
		const text = `{"lkactor":3}` + "\n" + `{"engine":{"epoch":"2026-03-01T00:00:00Z"}}` + "\n"
		must(t, os.WriteFile(first, []byte(text), 0o600))
		const files = 500 * 24
		for i := uint64(2); i <= files; i++ {
			must(t, os.Link(first, filepath.Join(dir, history.FileName(i))))
		}
		list, err := c.next(leader).ListHistory(t.Context())
		must(t, err)
		if len(list.Files) != files {
			t.Errorf("got %d files and the problems %q, want %d files", len(list.Files), list.Problems, files)
		}
	})
}

func TestHistoryTransfersShareOneRate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := start(t, tempDir(t), Options{})
		eventually(t, "leadership", m.isLeader)
		const tick = `{"time":"1000000000","tick":{}}` + "\n"
		text := "{\"lkactor\":3}\n{\"engine\":{\"clusterVersion\":1}}\n" + strings.Repeat(tick, 1<<20/len(tick))
		must(t, os.MkdirAll(filepath.Join(m.dir, historyDir), 0o700))
		must(t, os.WriteFile(filepath.Join(m.dir, historyDir, history.FileName(1)), []byte(text), 0o600))

		began := time.Now()
		var readers sync.WaitGroup
		for range 4 {
			readers.Go(func() {
				if err := m.ReadHistory(t.Context(), m.Member(), 1, io.Discard); err != nil {
					t.Error(err)
				}
			})
		}
		readers.Wait()
		if took := time.Since(began); took < 450*time.Millisecond {
			t.Errorf("4 MiB took %v, want about half a second", took)
		}
	})
}

func TestHistoryOfAnotherClusterIsNotServed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Options{})
		leader := c.leader()
		dir := filepath.Join(leader.dir, historyDir)
		must(t, os.MkdirAll(dir, 0o700))
		const text = `{"lkactor":3,"cluster":"old"}` + "\n" + `{"engine":{"epoch":"2026-03-01T00:00:00Z"}}` + "\n"
		must(t, os.WriteFile(filepath.Join(dir, history.FileName(1)), []byte(text), 0o600))

		for _, via := range []*testMember{leader, c.next(leader)} {
			list, err := via.ListHistory(t.Context())
			must(t, err)
			if len(list.Files) > 0 || !strings.Contains(fmt.Sprint(list.Problems), "another cluster") {
				t.Errorf("got %v, want no files and a problem", list)
			}
			wantError(t, via.ReadHistory(t.Context(), leader.Member(), 1, io.Discard), "another cluster")
		}
	})
}

// An operator restores a backup, and copies the history of the old cluster back.
func TestHistoryFromBeforeARestoreIsNotContinued(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		old := start(t, tempDir(t), Options{History: true})
		eventually(t, "leadership", old.isLeader)
		backup := old.backUp()
		for range 5 {
			old.acquire("before")
		}
		old.stop()
		name := history.FileName(1)
		want, err := os.ReadFile(filepath.Join(old.dir, historyDir, name))
		must(t, err)

		dir := tempDir(t)
		must(t, restore(dir, backup, 1000))
		must(t, os.CopyFS(filepath.Join(dir, historyDir), os.DirFS(filepath.Join(old.dir, historyDir))))
		m := start(t, dir, Options{History: true})
		eventually(t, "leadership", m.isLeader)
		m.acquire("after")
		m.stopAndCheckHistory(1)

		got, err := os.ReadFile(filepath.Join(dir, historyDir, "cluster-"+old.ClusterID(), name))
		must(t, err)
		equal(t, "the old file", string(got), string(want))
	})
}
