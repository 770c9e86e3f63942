package filetest

import "testing"

func TestOnlyTempDirSkipsSyncsIfMemoryIsTooSmall(t *testing.T) {
	minFreeBytes = 1 << 62
	if dir := TempDir(t); !SkipsSyncs(dir) {
		t.Errorf("TempDir returned %s, where syncs are not skipped", dir)
	}
	if dir := SyncedTempDir(t); SkipsSyncs(dir) {
		t.Errorf("SyncedTempDir returned %s, where syncs are skipped", dir)
	}
}
