package durable

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// failedEntry extracts the entry that an engine's error names.
func failedEntry(t *testing.T, failure error) (s Skip) {
	t.Helper()
	name := regexp.MustCompile(`entry \d+ with checksum \w{8}`).FindString(failure.Error())
	if _, err := fmt.Sscanf(name, "entry %d with checksum %x", &s.Index, &s.Checksum); err != nil {
		t.Fatalf("the error names no entry: %v", failure)
	}
	return s
}

func TestPanicStopsEngineAndNamesEntry(t *testing.T) {
	t.Parallel()
	for _, recovery := range []string{"fix", "skip"} {
		runBubble(t, recovery, func(t *testing.T) {
			m := start(t, tempDir(t), Options{})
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

			options := Options{}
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
		m := start(t, tempDir(t), Options{History: true})
		m.acquire("L")
		wantError(t, m.appendCommand(m.raft.CurrentTerm(), &pb.Command{}))
		entry := failedEntry(t, m.awaitFailure())
		restarted := start(t, m.dir, Options{})
		equal(t, "entry", failedEntry(t, restarted.awaitFailure()), entry)
		verifyErr := verify(m.dir)
		equal(t, "entry that Verify names", failedEntry(t, verifyErr), entry)
		must(t, verify(m.dir, entry))
		restored := restoreFromDir(t, m.dir, entry)
		equal(t, "holders in a backup", restored.lock("L").HolderCount, 1)
		wrong := Skip{entry.Index, entry.Checksum + 1}
		restarted = start(t, m.dir, Options{Skip: []Skip{wrong}})
		wantError(t, restarted.awaitFailure(), "does not match")

		m = start(t, m.dir, Options{History: true, Skip: []Skip{entry}})
		equal(t, "position", m.acquire("L").Position, 1)
		must(t, m.snapshot(t.Context()))
		m.stop()

		m = start(t, m.dir, Options{History: true}) // the snapshot remembers the entry
		equal(t, "position", m.acquire("L").Position, 2)
		equal(t, "skipped", fmt.Sprint(m.fsm.skips()), fmt.Sprint([]Skip{entry}))
		m.stopAndCheckHistory(1)
	})
}

func TestMembersMustSkipTheSameEntries(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Options{})
		c.converge()
		follower := c.next(c.leader())
		follower.stop()
		c.options.Skip = []Skip{{Index: 1000}}
		follower = c.start(follower.Member())
		wantError(t, follower.awaitFailure(), "the same Options.Skip on all members")
	})
}

// acquireUntilFailure returns the number of acknowledged grants.
func (m *member) acquireUntilFailure(session string) uint32 {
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
func (m *member) wantLeases(session string, acknowledged uint32) {
	n := m.do(&pb.GetSessionRequest{SessionId: session}).GetGetSession().Session.LeaseCount
	if n < acknowledged || n > acknowledged+1 {
		m.t.Errorf("the session has %d leases, but %d were acknowledged", n, acknowledged)
	}
}

func TestP1_FailedWriteIsFatal(t *testing.T) {
	t.Parallel()
	for _, failAt := range []int64{23, 30, 45} {
		runBubble(t, fmt.Sprint(failAt), func(t *testing.T) {
			var writes atomic.Int64
			m := start(t, tempDir(t), Options{beforeWrite: func() error {
				write := writes.Add(1)
				if write >= failAt {
					return syscall.EIO
				}
				return nil
			}})
			session := m.openSession()
			acknowledged := m.acquireUntilFailure(session)
			wantError(t, m.try(openRequest()).GetError(), syscall.EIO.Error())
			equal(t, "the failure is EIO", errors.Is(m.awaitFailure(), syscall.EIO), true)
			equal(t, "writes attempted", writes.Load(), failAt)
			start(t, m.dir, Options{}).wantLeases(session, acknowledged)
		})
	}
}

// stallingDisk returns options for a member whose writes block while stalled is set.
func stallingDisk(t *testing.T, stalled *atomic.Bool) Options {
	return Options{beforeWrite: func() error {
		for stalled.Load() && t.Context().Err() == nil {
			time.Sleep(10 * time.Millisecond)
		}
		return nil
	}}
}

// newStallingCluster returns a cluster and a flag for each member. Setting a flag stalls that
// member's disk.
func newStallingCluster(t *testing.T, timeout time.Duration) (*cluster, map[*member]*atomic.Bool) {
	c := newStoppedCluster(t, "a", "b", "c")
	c.timeout = timeout
	switches := make(map[*member]*atomic.Bool)
	for name := range c.addresses {
		stalled := new(atomic.Bool)
		c.options = stallingDisk(t, stalled)
		switches[c.start(name)] = stalled
	}
	c.converge()
	return c, switches
}

func TestFollowerCatchesUpAfterStalls(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, stalled := newStallingCluster(t, 2*writeTimeout)
		keepAlive := &pb.KeepAliveRequest{SessionId: c.leader().openSession()}
		for range sized(4, 40) {
			leader := c.leader()
			for i := range 100 {
				stalled[c.next(leader)].Store(i < 80)
				leader.try(keepAlive)
				time.Sleep(writeTimeout / 50)
			}
			c.converge()
		}
	})
}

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
	m := start(t, tempDir(t), Options{})
	m.acquire("exports/daily")
	m.acquire("L")
	m.stop()
	corrupt(t, filepath.Join(m.dir, logFile), "exports/daily")
	verifyErr := verify(m.dir)
	equal(t, "Verify reports corruption", errors.Is(verifyErr, ErrCorrupt), true)
	_, err := tryStart(t, m.dir, Options{}, actors.Config{})
	wantError(t, err, "replace this member")
}

func TestCorruptSnapshotFallsBackToPrevious(t *testing.T) {
	t.Parallel()
	m := start(t, tempDir(t), Options{})
	for range 3 {
		m.acquire("exports/daily")
		must(t, m.snapshot(t.Context()))
	}
	m.acquire("exports/daily")
	snapshots, err := m.snapshots.List() // newest first
	must(t, err)
	m.stop()
	must(t, verify(m.dir))

	corrupt(t, filepath.Join(m.dir, snapshotDir, snapshots[0].ID, "state.bin"), "exports/daily")
	wantError(t, verify(m.dir), ErrCorrupt.Error(), snapshots[0].ID)
	restored := restoreFromDir(t, m.dir)
	sessions := restored.do(&pb.ListSessionsRequest{}).GetListSessions().Sessions
	equal(t, "sessions in a backup", len(sessions), 4)
	m = start(t, m.dir, Options{})
	equal(t, "waiters", m.lock("exports/daily").WaiterCount, 3)
	m.stop()

	corrupt(t, filepath.Join(m.dir, snapshotDir, snapshots[1].ID, "state.bin"), "exports/daily")
	_, err = tryStart(t, m.dir, Options{}, actors.Config{})
	wantError(t, err, "snapshot")
}

// A failed write during startup must be reported as an error, not as a panic in Raft.
func TestWriteFailureDuringStartup(t *testing.T) {
	t.Parallel()
	for failAt := range int64(8) { // the bootstrap, the term, the vote and the first entries
		runBubble(t, fmt.Sprint(failAt), func(t *testing.T) {
			var writes atomic.Int64
			m, err := tryStart(t, tempDir(t), Options{beforeWrite: func() error {
				write := writes.Add(1)
				if write > failAt {
					return syscall.EIO
				}
				return nil
			}}, actors.Config{})
			if err == nil {
				err = m.awaitFailure()
			}
			wantError(t, err, logFile, syscall.EIO.Error())
		})
	}
}

func TestUnreadableEntryCallsFatal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var fatal atomic.Pointer[error]
		c := newCluster(t, Options{Fatal: func(err error) {
			fatal.Store(&err)
			runtime.Goexit()
		}})
		c.converge()
		leader := c.leader()
		follower := c.next(leader)
		follower.stop()
		leader.acquire("L")
		leader.acquire("exports/daily")
		for range cachedEntries {
			leader.acquire("L")
		}
		synctest.Wait()
		corrupt(t, filepath.Join(leader.dir, logFile), "exports/daily")
		c.start(follower.Member())
		wantError(t, leader.awaitFailure(), "wrong checksum")
		wantError(t, *fatal.Load(), logFile, "wrong checksum", "replace this member")
		equal(t, "holders", c.leader().lock("exports/daily").HolderCount, 1)
	})
}

func TestMissingEntriesFailStart(t *testing.T) {
	t.Parallel()
	m := start(t, tempDir(t), Options{})
	for range 2 {
		m.acquire("L")
		must(t, m.snapshot(t.Context()))
	}
	equal(t, "reading a compacted entry", m.store.GetLog(1, new(raft.Log)), raft.ErrLogNotFound)
	m.stop()
	snapshots := filepath.Join(m.dir, snapshotDir)
	must(t, os.RemoveAll(snapshots))
	wantError(t, verify(m.dir), "entry 1 is missing")
	_, err := tryStart(t, m.dir, Options{}, actors.Config{})
	wantError(t, err, ErrCorrupt.Error(), "replace this member")
}
