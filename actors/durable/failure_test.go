package durable

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/durable/internal/store"
	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// failedEntry extracts the entry that an engine's error names.
func failedEntry(t *testing.T, failure error) Skip {
	t.Helper()
	entryErr, ok := errors.AsType[*sequencer.EntryError](failure)
	if !ok || !strings.Contains(failure.Error(), entryErr.Entry.String()) {
		t.Fatalf("the error names no entry: %v", failure)
	}
	return Skip(entryErr.Entry)
}

func TestPanicStopsEngineAndNamesEntry(t *testing.T) {
	t.Parallel()
	for _, recovery := range []string{"fix", "skip"} {
		runBubble(t, recovery, func(t *testing.T) {
			m := start(t, tempDir(t), Config{})
			// Reply runs while the entry is being applied, so a panic in it makes the entry fail.
			call := &sequencer.Call{
				Request: request(acquireRequest(m.openSession(), 1, "L")),
				Reply:   func(*pb.Response) { panic("bug") },
			}
			must(t, m.engine.Send(t.Context(), call))
			<-m.engine.Done()
			wantError(t, m.snapshot(t.Context()))
			err := m.awaitFailure()
			wantError(t, err, "panic: bug")

			options := Config{}
			want := queued
			if recovery == "skip" {
				options.Skip = []Skip{failedEntry(t, err)}
				want = granted
			}
			m = start(t, m.dir, options)
			equal(t, "status", m.acquire("L").Status, want)
		})
	}
}

func TestPoisonedEntryFailsEveryStartUntilSkipped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := start(t, tempDir(t), Config{})
		m.acquire("L")
		wantError(t, m.appendCommand(m.term(), &pb.Command{}))
		entry := failedEntry(t, m.awaitFailure())
		restarted := start(t, m.dir, Config{})
		equal(t, "entry", failedEntry(t, restarted.awaitFailure()), entry)
		verifyErr := verify(m.dir)
		equal(t, "entry that Verify names", failedEntry(t, verifyErr), entry)
		must(t, verify(m.dir, entry))
		restored := restoreFromDir(t, m.dir, entry)
		equal(t, "holders in a backup", restored.lock("L").HolderCount, 1)
		wrong := Skip{entry.Index, entry.Checksum + 1}
		restarted = start(t, m.dir, Config{Skip: []Skip{wrong}})
		wantError(t, restarted.awaitFailure(), "does not match")

		m = start(t, m.dir, Config{Skip: []Skip{entry}})
		equal(t, "position", m.acquire("L").Position, 1)
		must(t, m.snapshot(t.Context()))
		m.stop()

		m = start(t, m.dir, Config{}) // the snapshot remembers the entry
		equal(t, "position", m.acquire("L").Position, 2)
		m.stopAndCheckHistory(0)

		// A new member gets the entry from that snapshot too, so it agrees with the leader.
		c := newStoppedCluster(t, "a", "b")
		must(t, os.Rename(m.dir, filepath.Join(c.dir, "a")))
		c.startAll()
		must(t, c.leader().AddMember(t.Context(), "b", address("b")))
		c.members["b"].stop()
		c.options.Skip = []Skip{{Index: 1000}}
		wantError(t, c.start("b").awaitFailure(), fmt.Sprint("the leader skips ", []Skip{entry}))
	})
}

func TestMembersMustSkipTheSameEntries(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		c.converge()
		follower := c.next(c.leader())
		follower.stop()
		c.options.Skip = []Skip{{Index: 1000}}
		follower = c.start(follower.Member())
		wantError(t, follower.awaitFailure(), "the same Config.Skip on all members")
	})
}

// acquireUntilFailure returns the number of acknowledged grants.
func (m *testMember) acquireUntilFailure(session string) uint32 {
	for n := range uint32(100_000) {
		lock := fmt.Sprintf("%0200d", n)
		resp := m.try(acquireRequest(session, uint64(n+1), lock))
		if err := resp.GetError(); err != nil {
			equal(m.t, "a failed write is NOT_LOGGED", err.Reason == pb.Reason_REASON_NOT_LOGGED, false)
			return n
		}
	}
	m.t.Fatal("no request failed")
	return 0
}

// wantLeases checks that a session has its acknowledged leases, and at most one more.
func (m *testMember) wantLeases(session string, acknowledged uint32) {
	n := m.do(&pb.GetSessionRequest{SessionId: session}).GetGetSession().Session.LeaseCount
	if n < acknowledged || n > acknowledged+1 {
		m.t.Errorf("the session has %d leases, but %d were acknowledged", n, acknowledged)
	}
}

// failingDisk returns options for a member whose syncs fail from the given one onward. It counts
// them in writes.
func failingDisk(writes *atomic.Int64, failAt int64) Config {
	return Config{disk: func(write func() error) error {
		if writes.Add(1) >= failAt {
			return syscall.EIO
		}
		return write()
	}}
}

func TestP1_FailedWriteIsFatal(t *testing.T) {
	t.Parallel()
	for _, failAt := range []int64{23, 30, 45} {
		runBubble(t, fmt.Sprint(failAt), func(t *testing.T) {
			var writes atomic.Int64
			m := start(t, tempDir(t), failingDisk(&writes, failAt))
			session := m.openSession()
			acknowledged := m.acquireUntilFailure(session)
			wantError(t, m.try(openRequest()).GetError(), syscall.EIO.Error())
			equal(t, "the failure is EIO", errors.Is(m.awaitFailure(), syscall.EIO), true)
			equal(t, "writes attempted", writes.Load(), failAt)
			start(t, m.dir, Config{}).wantLeases(session, acknowledged)
		})
	}
}

// listFiles returns the sorted paths in a subdirectory of a data directory.
func listFiles(t *testing.T, dir, subdirectory string) []string {
	paths, err := filepath.Glob(filepath.Join(dir, subdirectory, "*"))
	must(t, err)
	return paths
}

// snapshotFiles returns the paths of the snapshots, oldest first.
func snapshotFiles(t *testing.T, dir string) []string { return listFiles(t, dir, store.SnapshotDir) }

// corrupt flips a bit in each occurrence of text in a file.
func corrupt(t *testing.T, path, text string) {
	data, err := os.ReadFile(path)
	must(t, err)
	flipped := []byte(text)
	flipped[0] ^= 1
	corrupted := bytes.ReplaceAll(data, []byte(text), flipped)
	must(t, os.WriteFile(path, corrupted, 0o600))
}

func TestCorruptEntryIsNotApplied(t *testing.T) {
	t.Parallel()
	m := start(t, tempDir(t), Config{})
	m.acquire("exports/daily")
	m.acquire("L")
	m.stop()
	corrupt(t, listFiles(t, m.dir, store.LogDir)[0], "exports/daily")
	verifyErr := verify(m.dir)
	equal(t, "Verify reports corruption", errors.Is(verifyErr, ErrCorrupt), true)
	wantError(t, BackupDir(t.Context(), m.dir, nil, io.Discard), "replace this member")
	_, err := tryStart(t, m.dir, Config{}, actors.Config{})
	wantError(t, err, "replace this member")
}

func TestCorruptSnapshotFallsBackToPrevious(t *testing.T) {
	t.Parallel()
	m := start(t, tempDir(t), Config{})
	for range 3 {
		m.acquire("exports/daily")
		must(t, m.snapshot(t.Context()))
	}
	m.acquire("exports/daily")
	m.stop()
	snapshots := snapshotFiles(t, m.dir)
	equal(t, "snapshots", len(snapshots), 2)
	must(t, verify(m.dir))

	corrupt(t, snapshots[1], "exports/daily")
	wantError(t, verify(m.dir), ErrCorrupt.Error(), snapshots[1])
	restored := restoreFromDir(t, m.dir)
	sessions := restored.do(&pb.ListSessionsRequest{}).GetListSessions().Sessions
	equal(t, "sessions in a backup", len(sessions), 4)
	m = start(t, m.dir, Config{})
	equal(t, "waiters", m.lock("exports/daily").WaiterCount, 3)
	m.stop()

	corrupt(t, snapshots[0], "exports/daily")
	_, err := tryStart(t, m.dir, Config{}, actors.Config{})
	wantError(t, err, "snapshot")

	// The next snapshot displaces the corrupt one.
	corrupt(t, snapshots[0], "dxports/daily")
	m = start(t, m.dir, Config{})
	m.acquire("L")
	must(t, m.snapshot(t.Context()))
	m.stop()
	must(t, verify(m.dir))
	equal(t, "snapshots", len(snapshotFiles(t, m.dir)), 2)
}

// A failed write during startup must be reported as an error, not as a panic in Raft.
func TestWriteFailureDuringStartup(t *testing.T) {
	t.Parallel()
	for failAt := range int64(5) { // opening, founding, the vote and the first entries
		runBubble(t, fmt.Sprint(failAt), func(t *testing.T) {
			var writes atomic.Int64
			dir := tempDir(t)
			m, err := tryStart(t, dir, failingDisk(&writes, failAt+1), actors.Config{})
			if err == nil {
				err = m.awaitFailure()
			}
			wantError(t, err, store.LogDir, syscall.EIO.Error())
			equal(t, "token after a restart", start(t, dir, Config{}).acquire("L").Lease.Token, 1)
		})
	}
}

// Without its snapshot, a directory would look new and issue token 1.
func TestMissingSnapshotsFailStart(t *testing.T) {
	t.Parallel()
	origins := map[string]func(*testing.T, string){
		"restored": restoreInto,
		"compacted": func(t *testing.T, dir string) {
			m := start(t, dir, Config{})
			for range 2 {
				m.acquire("L")
				must(t, m.snapshot(t.Context()))
			}
			m.stop()
		},
	}
	losses := map[string]func(path string) error{
		"deleted":   os.Remove,
		"truncated": func(path string) error { return os.Truncate(path, 10) },
	}
	for origin, create := range origins {
		for loss, lose := range losses {
			runBubble(t, origin+" "+loss, func(t *testing.T) {
				dir := filepath.Join(tempDir(t), "a")
				create(t, dir)
				for _, path := range snapshotFiles(t, dir) {
					must(t, lose(path))
				}
				wantError(t, verify(dir), store.SnapshotDir, ErrCorrupt.Error())
				_, err := tryStart(t, dir, Config{}, actors.Config{})
				wantError(t, err, store.SnapshotDir, ErrCorrupt.Error(), "restore a backup")
			})
		}
	}
}

// A leader must not try forever to send a snapshot that its follower refuses.
func TestLeaderStopsIfItsSnapshotIsCorrupt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		leader := c.lead("a")
		c.members["b"].stop()
		for range 2 {
			leader.acquire("exports/daily")
			must(t, leader.snapshot(t.Context()))
		}
		synctest.Wait()
		corrupt(t, snapshotFiles(t, leader.dir)[1], "exports/daily")
		c.start("b")
		wantError(t, leader.awaitFailure(), "wrong checksum")
		c.start("a")
		c.converge()
		equal(t, "holders", c.leader().lock("exports/daily").HolderCount, 1)
	})
}

func TestFailedSnapshotIsFatal(t *testing.T) {
	t.Parallel()
	for _, origin := range []string{"writing a snapshot", "storing the leader's snapshot"} {
		runBubble(t, origin, func(t *testing.T) {
			c := newCluster(t, Config{})
			leader := c.lead("a")
			b := c.members["b"]
			c.isolate(b, true)
			for range 2 {
				leader.acquire("L")
				must(t, leader.snapshot(t.Context()))
			}
			c.network.crash(address("b")) // drops the entries that are on their way
			snapshots := filepath.Join(b.dir, store.SnapshotDir)
			must(t, os.RemoveAll(snapshots))
			must(t, os.WriteFile(snapshots, nil, 0o600))

			if origin == "writing a snapshot" {
				wantError(t, b.snapshot(t.Context()))
			} else {
				c.isolate(b, false)
			}
			wantError(t, b.awaitFailure(), origin, "not a directory")
		})
	}
}
