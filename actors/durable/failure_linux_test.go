//go:build integration

package durable

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/leasekeeper/lkactor/sequencer/history"
)

// mountSmallDisk mounts a file system of 256 KiB on dir, and returns a function that enlarges it.
func mountSmallDisk(t *testing.T, dir string) (enlarge func()) {
	if testing.Short() {
		t.Skip("needs root")
	}
	must(t, os.MkdirAll(dir, 0o700))
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=256k"); err != nil {
		t.Fatalf("mounting a small file system, which requires root: %v", err)
	}
	t.Cleanup(func() { must(t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
	return func() { must(t, syscall.Mount("", dir, "", syscall.MS_REMOUNT, "size=20m")) }
}

func TestP1_FullDisk(t *testing.T) {
	t.Parallel()
	dir := tempDir(t)
	enlarge := mountSmallDisk(t, dir)
	m := start(t, dir, Config{})
	session := m.openSession()
	acknowledged := m.acquireUntilFailure(session)
	wantError(t, m.awaitFailure(), syscall.ENOSPC.Error())

	enlarge()
	start(t, dir, Config{}).wantLeases(session, acknowledged)
}

func TestFullHistoryDiskDoesNotStopTheEngine(t *testing.T) {
	t.Parallel()
	dir := tempDir(t)
	start(t, dir, Config{}).stop()
	enlarge := mountSmallDisk(t, filepath.Join(dir, historyDir))
	m := start(t, dir, Config{})
	for m.DroppedHistory() < 10 {
		m.openSession()
	}
	m.stop()

	// The Raft log still has the dropped commands, so a restart fills the gap.
	enlarge()
	m = start(t, dir, Config{})
	m.openSession()
	m.stopAndCheckHistory(0)
}

func TestStalledHistoryDoesNotPreventAStart(t *testing.T) {
	t.Parallel()
	dir := tempDir(t)
	m := start(t, dir, Config{})
	m.openSession()
	m.stop()

	// Reading a FIFO blocks until it has had a writer.
	checkpoint := filepath.Join(dir, historyDir, "synced.json")
	must(t, os.Remove(checkpoint))
	must(t, syscall.Mkfifo(checkpoint, 0o600))
	m = start(t, dir, Config{})
	m.openSession()
	equal(t, "commands were dropped", m.DroppedHistory() > 0, true)

	fifo, err := os.OpenFile(checkpoint, os.O_WRONLY, 0)
	must(t, err)
	must(t, fifo.Close())
	eventually(t, "a new history file", func() bool {
		m.openSession()
		names, _ := history.List(filepath.Join(dir, historyDir))
		return len(names) > 1
	})
}
