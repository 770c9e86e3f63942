//go:build integration

package disk

import (
	"errors"
	"path/filepath"
	"syscall"
	"testing"
)

// All acknowledged entries survive a full disk.
func TestFullDisk(t *testing.T) {
	mount := t.TempDir()
	if err := syscall.Mount("tmpfs", mount, "tmpfs", 0, "size=256k"); err != nil {
		t.Fatalf("mounting a small file system, which requires root: %v", err)
	}
	defer func() {
		if err := syscall.Unmount(mount, 0); err != nil {
			t.Errorf("unmounting: %v", err)
		}
	}()

	path := filepath.Join(mount, "raft.db")
	var failure error
	s, err := Open(path, Options{Failed: func(err error) { failure = err }})
	if err != nil {
		t.Fatal(err)
	}
	stored := uint64(0)
	for err == nil {
		err = s.StoreLogs(entries(stored+1, stored+10, 1))
		if err == nil {
			stored += 10
		}
	}
	reported := failure == err && s.Err() == err
	if !errors.Is(err, syscall.ENOSPC) || !reported || stored == 0 {
		t.Errorf("after %d entries got error %v and callback %v, want ENOSPC for both", stored, err, failure)
	}
	if err := s.SetUint64([]byte("CurrentTerm"), 2); err != failure {
		t.Errorf("the next write returned %v, want %v", err, failure)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}

	if err := syscall.Mount("", mount, "", syscall.MS_REMOUNT, "size=2m"); err != nil {
		t.Fatal(err)
	}
	s, err = Open(path, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	wantEntries(t, s, entries(1, stored, 1))
	store(t, s, entries(stored+1, stored+10, 1))
}
