package files

import (
	"path/filepath"
	"testing"
)

func TestDirectoriesAreNotSyncedOnWindows(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "missing") // any attempt to sync it fails
	if err := syncDir("windows", missing); err != nil {
		t.Errorf("on Windows: %v", err)
	}
	if syncDir("linux", missing) == nil {
		t.Error("the directory was not synced on Linux")
	}
}
