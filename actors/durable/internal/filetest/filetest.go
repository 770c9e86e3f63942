// Package filetest provides fast directories and faulty files for the tests of the journal's
// packages.
package filetest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/etcd/server/v3/storage/wal"
)

// unsyncedDir is the name of a directory in which syncs are skipped.
const unsyncedDir = "lkactor-unsynced"

// memoryDir is where Linux has a file system in memory.
const memoryDir = "/dev/shm"

// minFreeBytes is the free space that memoryDir needs, so that all tests can run concurrently.
// Docker's default is only 64 MB. This package's test raises the limit.
var minFreeBytes uint64 = 2 << 30

// TempDir is like t.TempDir, but syncs cost nothing in the directory. The tests make tens of
// thousands, which would take minutes on a laptop's disk. If the directory cannot be in memory,
// [Sync] and [ConfigureLog] skip the syncs, so TestMain should install them.
func TempDir(t testing.TB) string {
	t.Helper()
	if dir, ok := tempDirInMemory(t); ok {
		return dir
	}
	dir := filepath.Join(t.TempDir(), unsyncedDir)
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	return dir
}

// SyncedTempDir is like [TempDir], but no sync is skipped, even if that makes the test slow.
func SyncedTempDir(t testing.TB) string {
	if dir, ok := tempDirInMemory(t); ok {
		return dir
	}
	return t.TempDir()
}

func tempDirInMemory(t testing.TB) (dir string, ok bool) {
	if freeBytes(memoryDir) < minFreeBytes {
		return "", false
	}
	dir, err := os.MkdirTemp(memoryDir, "lkactor-test-")
	if err != nil {
		return "", false
	}
	t.Cleanup(func() {
		// As with t.TempDir, this exposes a goroutine that is still writing.
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir, true
}

// SkipsSyncs reports whether path is in a directory of [TempDir] whose syncs are skipped.
func SkipsSyncs(path string) bool { return strings.Contains(path, unsyncedDir) }

// Sync replaces files.Sync.
func Sync(file *os.File) error {
	if !SkipsSyncs(file.Name()) {
		return file.Sync()
	}
	_, err := file.Stat() // like a sync, this fails if the file is closed
	return err
}

// ConfigureLog replaces store.ConfigureLog.
func ConfigureLog(dir string, log *wal.WAL) {
	if SkipsSyncs(dir) {
		log.SetUnsafeNoFsync()
	}
}

// Unsyncable returns a file that accepts writes but fails to sync, so that a test can see when it
// is synced. It skips the test if the system has no such file.
func Unsyncable(t testing.TB) *os.File {
	t.Helper()
	file, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = file.Close() })
	if file.Sync() == nil {
		t.Skip("this system can sync " + os.DevNull)
	}
	return file
}
