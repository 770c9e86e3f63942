package files

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/leasekeeper/lkactor/actors/durable/internal/filetest"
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

func TestReplaceIsAtomic(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path+".new", []byte("the leftover of a crash"), FileMode); err != nil {
		t.Fatal(err)
	}
	if err := Replace(path, []byte("old")); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(filetest.Unsyncable(t).Name(), path+".new"); err != nil {
		t.Fatal(err)
	}
	if Replace(path, []byte("new")) == nil {
		t.Error("Replace succeeded without a sync")
	}
	if data, err := os.ReadFile(path); string(data) != "old" {
		t.Errorf("got %q, %v, want the old content", data, err)
	}
}

func TestSyncWriterSyncsAfterEachInterval(t *testing.T) {
	w := &SyncWriter{File: filetest.Unsyncable(t), Interval: 4}
	for _, step := range []struct {
		data    string
		written int
		synced  bool
	}{{"123", 3, false}, {"4", 1, true}, {"123456789", 4, true}, {"123", 3, false}} {
		if n, err := w.Write([]byte(step.data)); n != step.written || (err != nil) != step.synced {
			t.Errorf("%+v: got %d, %v", step, n, err)
		}
	}
}
