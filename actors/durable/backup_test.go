package durable

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/leasekeeper/lkactor/actors/internal/randomlog"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestE4_RestoreRaisesTokens(t *testing.T) {
	t.Parallel()
	const floor = 1000
	old := start(t, tempDir(t), Options{})
	holder := old.openSession()
	old.do(acquireRequest(holder, 1, "L"))
	old.acquire("L")
	var backup bytes.Buffer
	must(t, old.Backup(t.Context(), &backup))

	dir := filepath.Join(tempDir(t), "restored")
	must(t, Restore(dir, bytes.NewReader(backup.Bytes()), floor, Options{}))
	wantError(t, Restore(dir, &backup, floor, Options{}), "not empty")
	m := start(t, dir, Options{})
	equal(t, "same cluster ID", m.identity().Cluster == old.identity().Cluster, false)
	equal(t, "token of a new lock", m.acquire("new").Lease.Token, floor+1)
	write := m.try(&pb.WriteRequest{Lock: "L", Key: "k", Value: "v", Token: 1})
	equal(t, "write with a restored token", write.GetError().GetReason(), pb.Reason_REASON_STALE_TOKEN)
	m.do(&pb.ReleaseRequest{SessionId: holder, Lock: "L", Token: 1})
	equal(t, "token of the restored waiter", m.lock("L").Holders[0].Lease.Token, floor+1)
}

func TestA4_RestoreInvalidatesEarlierRevisions(t *testing.T) {
	t.Parallel()
	m := start(t, tempDir(t), Options{})
	m.acquire("L")
	var backup bytes.Buffer
	must(t, m.Backup(t.Context(), &backup))
	for range 2 {
		revision := m.do(&pb.ListEventsRequest{}).GetListEvents().Revision
		dir := filepath.Join(tempDir(t), "restored")
		must(t, Restore(dir, bytes.NewReader(backup.Bytes()), 1000, Options{}))
		m = start(t, dir, Options{})
		m.acquire("M")
		resp := m.try(&pb.ListEventsRequest{AfterRevision: &revision})
		equal(t, "reason", resp.GetError().GetReason(), pb.Reason_REASON_REVISION_OUT_OF_RANGE)
	}
}

func TestRestoreRefusesBadInput(t *testing.T) {
	t.Parallel()
	m := start(t, tempDir(t), Options{})
	m.acquire("L")
	var buf bytes.Buffer
	must(t, m.Backup(t.Context(), &buf))
	backup, dir := buf.Bytes(), tempDir(t)
	restore := func(data []byte, floor lease.Token) error {
		return Restore(dir, bytes.NewReader(data), floor, Options{})
	}

	old, err := os.ReadFile("testdata/format1.backup") // written by the last version without sessions
	must(t, err)
	wantError(t, restore(old, 0), upgradeHint)
	wantError(t, restore(backup, -1), "floor")
	wantError(t, restore(backup, 1<<62), "floor")
	for size := range backup {
		wantError(t, restore(backup[:size], 0), "backup")
	}
	for _, offset := range []int{len(backup) / 2, len(backup) - 8} { // the data and its checksum
		corrupt := bytes.Clone(backup)
		corrupt[offset] ^= 1
		wantError(t, restore(corrupt, 0), "invalid backup")
	}
	equal(t, "files created", len(readTree(t, dir))-1, 0)
}

func verify(dir string, skip ...Skip) error {
	_, err := Verify(dir, skip)
	return err
}

// restoreFromDir starts a single server from a backup of a stopped member, with token floor 1000.
func restoreFromDir(t *testing.T, dir string, skip ...Skip) *member {
	var backup bytes.Buffer
	must(t, BackupDir(t.Context(), dir, skip, &backup))
	restored := tempDir(t)
	must(t, Restore(restored, &backup, 1000, Options{}))
	return start(t, restored, Options{})
}

func TestBackupDirAfterQuorumLoss(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, Options{})
		leader := c.leader()
		survivor := c.next(leader)
		leader.acquire("L")
		c.converge()
		must(t, survivor.snapshot(t.Context()))
		leader.acquire("L")
		c.converge()
		equal(t, "a running member is refused", errors.Is(verify(survivor.dir), ErrInUse), true)
		for _, m := range c.members {
			c.crash(m)
		}
		before := readTree(t, survivor.dir)
		end, err := Verify(survivor.dir, nil)
		must(t, err)
		equal(t, "last index", end.Index, survivor.raft.LastIndex())
		m := restoreFromDir(t, survivor.dir)
		equal(t, "waiters", m.lock("L").WaiterCount, 1)
		equal(t, "token", m.acquire("new").Lease.Token, 1001)
		equal(t, "the directory is unchanged", maps.Equal(readTree(t, survivor.dir), before), true)
	})
}

// A snapshot, which is also the content of a backup, is either rejected or yields a usable state.
func FuzzSnapshot(f *testing.F) {
	encode := func(t testing.TB, state machine.Snapshot) []byte {
		defer state.Close()
		var buf bytes.Buffer
		must(t, writeSnapshot(t.Context(), &buf, &pb.SnapshotHeader{Format: formatVersion}, state))
		return buf.Bytes()
	}
	for seed, profile := range randomlog.LiveProfiles {
		state, commands := machine.NewLive(), randomlog.Commands(uint64(seed), profile)
		for _, cmd := range commands[:min(len(commands), 60)] {
			state.Apply(cmd)
		}
		f.Add(encode(f, state.Snapshot()))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		_, state, err := readSnapshot(bytes.NewReader(data), 0)
		if err != nil {
			return
		}
		_, again, err := readSnapshot(bytes.NewReader(encode(t, state.Snapshot())), 0)
		must(t, err)
		equal(t, "state", canonical(readRecords(t, again.Snapshot())), canonical(readRecords(t, state.Snapshot())))
		state.Apply(&pb.Command{Time: lease.MaxMagnitude, Kind: &pb.Command_Tick_{}}) // expires everything
	})
}
