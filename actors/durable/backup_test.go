package durable

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"maps"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"google.golang.org/protobuf/encoding/protodelim"
)

// backUp returns a backup of the member.
func (m *testMember) backUp() []byte {
	var backup bytes.Buffer
	must(m.t, m.Backup(m.t.Context(), &backup))
	return backup.Bytes()
}

func restore(dir string, backup []byte, floor lease.Token) error {
	_, err := Restore(dir, bytes.NewReader(backup), floor, Config{})
	return err
}

func TestE4_RestoreRaisesTokens(t *testing.T) {
	t.Parallel()
	const floor = 1000
	old := start(t, tempDir(t), Config{})
	holder := old.openSession()
	old.do(acquireRequest(holder, 1, "L"))
	backup := old.backUp()

	dir := filepath.Join(tempDir(t), "restored")
	must(t, restore(dir, backup, floor))
	wantError(t, restore(dir, backup, floor), "not empty")
	m := start(t, dir, Config{})
	equal(t, "token of a new lock", m.acquire("new").Lease.Token, floor+1)
	equal(t, "same cluster ID", m.ClusterID() == old.ClusterID(), false)
	write := m.try(&pb.WriteRequest{Lock: "L", Key: "k", Value: "v", Token: 1})
	equal(t, "write with a restored token", write.GetError().GetReason(), pb.Reason_REASON_STALE_TOKEN)
	m.do(&pb.ReleaseRequest{SessionId: holder, Lock: "L", Token: 1})
	equal(t, "token of a restored lock", m.acquire("L").Lease.Token, floor+1)
}

// The holder of a restored lease may have released it after the backup, and may still be sending
// keepalives for other reasons.
func TestE4_RestoreEndsLeasesAndRequests(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		old := start(t, tempDir(t), Config{})
		var sessions []string
		// Withdrawing only the writer would let the second reader join the first.
		for _, mode := range []pb.Mode{pb.Mode_MODE_SHARED, pb.Mode_MODE_EXCLUSIVE, pb.Mode_MODE_SHARED} {
			sessions = append(sessions, old.openSession())
			req := acquireRequest(sessions[len(sessions)-1], 1, "L")
			req.Mode = mode
			old.do(req)
		}
		dir := tempDir(t)
		must(t, restore(dir, old.backUp(), 1000))

		m := start(t, dir, Config{})
		for _, waiter := range sessions[1:] {
			status := m.do(&pb.KeepAliveRequest{SessionId: waiter}).GetKeepAlive().LastStatus
			equal(t, "status of a restored request", status, pb.AcquireStatus_ACQUIRE_STATUS_CANCELED)
		}
		keepAlive := &pb.KeepAliveRequest{SessionId: sessions[0]}
		held := m.do(keepAlive).GetKeepAlive().Leases[0]
		equal(t, "revoked", held.Revoked, true)
		for range 2 {
			time.Sleep(held.Remaining.AsDuration()/2 + time.Millisecond)
			m.do(keepAlive)
		}
		equal(t, "holders after one TTL", m.lock("L").HolderCount, 0)
	})
}

func TestE4_RestoreTakesTheFloorFromTheClock(t *testing.T) {
	t.Parallel()
	taken := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	backUpAbove := func(floor lease.Token) (backup []byte) {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(time.Until(taken))
			m, err := tryStart(t, tempDir(t), Config{}, actors.Config{TokenFloor: floor})
			must(t, err)
			m.acquire("L")
			time.Sleep(time.Minute)
			backup = m.backUp()
		})
		return backup
	}
	backup := backUpAbove(actors.AutoTokenFloor)
	aheadOfTheClock := backUpAbove(1 << 60)

	synctest.Test(t, func(t *testing.T) {
		dir := tempDir(t)
		wantError(t, restore(dir, backup, actors.AutoTokenFloor), "the clock says 2000")
		tooEarly := taken.Add(59 * time.Second)
		time.Sleep(time.Until(tooEarly))
		wantError(t, restore(dir, backup, actors.AutoTokenFloor), "the backup was taken at 2030")
		time.Sleep(time.Hour)
		wantError(t, restore(dir, aheadOfTheClock, actors.AutoTokenFloor), "below token")
		wantError(t, restore(dir, backup, 1_000_000), "below token")
		equal(t, "files created", countEntries(t, dir), 0)

		now := time.Now().UnixMicro()
		restored, err := Restore(dir, bytes.NewReader(backup), actors.AutoTokenFloor, Config{})
		must(t, err)
		equal(t, "time of the backup", restored.BackupTime.Sub(taken).Truncate(time.Minute), time.Minute)
		time.Sleep(time.Hour)
		m, err := tryStart(t, dir, Config{}, actors.Config{TokenFloor: actors.AutoTokenFloor})
		must(t, err)
		equal(t, "token", m.acquire("new").Lease.Token, now+1)
	})
}

func TestE4_AutoFloorNeedsTheClockOnlyForNewState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { // its clock starts in 2000
		auto := actors.Config{TokenFloor: actors.AutoTokenFloor}
		dir := tempDir(t)
		m, err := tryStart(t, dir, Config{}, auto)
		must(t, err)
		wantError(t, m.awaitFailure(), "the clock says 2000")

		m = start(t, dir, Config{})
		m.acquire("L")
		m.stop()
		m, err = tryStart(t, dir, Config{}, auto)
		must(t, err)
		equal(t, "token", m.acquire("new").Lease.Token, 1)
	})
}

func TestA4_RestoreInvalidatesEarlierRevisions(t *testing.T) {
	t.Parallel()
	m := start(t, tempDir(t), Config{})
	m.acquire("L")
	var backup bytes.Buffer
	must(t, m.Backup(t.Context(), &backup))
	for range 2 {
		revision := m.do(&pb.ListEventsRequest{}).GetListEvents().Revision
		dir := filepath.Join(tempDir(t), "restored")
		must(t, restore(dir, backup.Bytes(), 1000))
		m = start(t, dir, Config{})
		m.acquire("M")
		resp := m.try(&pb.ListEventsRequest{AfterRevision: &revision})
		equal(t, "reason", resp.GetError().GetReason(), pb.Reason_REASON_REVISION_OUT_OF_RANGE)
	}
}

// backupInFormat returns a backup of nothing but a header that names the given format.
func backupInFormat(t *testing.T, format uint32) []byte {
	var backup bytes.Buffer
	zip := gzip.NewWriter(&backup)
	_, err := protodelim.MarshalTo(zip, &pb.SnapshotHeader{Format: format})
	must(t, err)
	must(t, zip.Close())
	return backup.Bytes()
}

func TestRestoreRefusesBadInput(t *testing.T) {
	t.Parallel()
	m := start(t, tempDir(t), Config{})
	m.acquire("L")
	var buf bytes.Buffer
	must(t, m.Backup(t.Context(), &buf))
	backup := buf.Bytes()
	dir := tempDir(t)
	unreadable := backupInFormat(t, unknownFormat)
	wantError(t, restore(dir, unreadable, 0), "invalid backup: unsupported format 7", "use a release that supports format 7")
	wantError(t, restore(dir, backup, -1), "floor")
	wantError(t, restore(dir, backup, 1<<62), "floor")
	for size := range backup {
		wantError(t, restore(dir, backup[:size], 0), "backup")
	}
	for _, offset := range []int{len(backup) / 2, len(backup) - 8} { // the data and its checksum
		corrupt := bytes.Clone(backup)
		corrupt[offset] ^= 1
		wantError(t, restore(dir, corrupt, 0), "invalid backup")
	}
	equal(t, "files created", countEntries(t, dir), 0)
}

func verify(dir string, skip ...Skip) error {
	_, err := Verify(dir, skip)
	return err
}

// restoreFromDir starts a single server from a backup of a stopped member, with token floor 1000.
func restoreFromDir(t *testing.T, dir string, skip ...Skip) *testMember {
	var backup bytes.Buffer
	must(t, BackupDir(t.Context(), dir, skip, &backup))
	restored := tempDir(t)
	must(t, restore(restored, backup.Bytes(), 1000))
	return start(t, restored, Config{})
}

func TestBackupDirAfterQuorumLoss(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Config{})
		leader := c.leader()
		survivor := c.next(leader)
		leader.acquire("L")
		c.converge()
		must(t, survivor.snapshot(t.Context()))
		leader.acquire("L")
		c.converge()
		err := verify(survivor.dir)
		equal(t, "a running member is refused", errors.Is(err, ErrInUse), true)
		for _, m := range c.members {
			c.crash(m)
		}

		before := readTree(t, survivor.dir)
		end, err := Verify(survivor.dir, nil)
		must(t, err)
		equal(t, "last index", end.Index, survivor.applied())
		m := restoreFromDir(t, survivor.dir)
		equal(t, "sessions", len(m.do(&pb.ListSessionsRequest{}).GetListSessions().Sessions), 2)
		equal(t, "token", m.acquire("new").Lease.Token, 1001)
		after := readTree(t, survivor.dir)
		equal(t, "the directory is unchanged", maps.Equal(after, before), true)
	})
}

// Restoring such a backup would start a service without any of the locks.
func TestBackupDirRefusesAMemberWithoutState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		waiting := newStoppedCluster(t, "a", "b").start("a")
		waiting.stop()
		wantError(t, BackupDir(t.Context(), waiting.dir, nil, io.Discard), "never joined")
	})
}

func TestRestoredDirectoryBelongsToTheNamedMember(t *testing.T) {
	t.Parallel()
	old := start(t, tempDir(t), Config{})
	old.acquire("L")
	backup := old.backUp()
	clusters := map[string]bool{old.ClusterID(): true}
	for range 2 {
		dir := tempDir(t)
		restored, err := Restore(dir, bytes.NewReader(backup), 1000, Config{Member: "b"})
		must(t, err)
		equal(t, "floor", restored.TokenFloor, 1000)
		m := start(t, dir, Config{Member: "b"})
		m.openSession()
		clusters[m.ClusterID()] = true
	}
	equal(t, "distinct cluster IDs", len(clusters), 3)
}
