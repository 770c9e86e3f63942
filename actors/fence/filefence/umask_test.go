//go:build unix

package filefence

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/leasekeeper/lkactor/actors/fence"
)

func TestPublishKeepsPrivacyAndAppliesUmask(t *testing.T) {
	modes := []struct {
		name         string
		source, want fs.FileMode
	}{
		{"private/deep/script", 0o747, 0o745},
		{"private/deep", 0o755, 0o775},
		{"private", 0o700, 0o700},
		{"group/file", 0o600, 0o600},
		{"group", 0o750, 0o770},
		{"readonly/file", 0o444, 0o444},
		{"readonly", 0o500, 0o700},
		{".", 0o700, 0o775},
	}
	dir := t.TempDir()
	for _, m := range modes {
		path := filepath.Join(dir, m.name)
		if _, err := os.Stat(path); err != nil {
			check(t, os.MkdirAll(filepath.Dir(path), 0o700))
			check(t, os.WriteFile(path, nil, 0o600))
		}
		check(t, os.Chmod(path, m.source))
	}
	defer func() { check(t, os.Chmod(filepath.Join(dir, "readonly"), 0o700)) }()
	src, err := fence.NewSource(dir)
	check(t, err)

	previous := syscall.Umask(0o002)
	defer syscall.Umask(previous)
	published, err := newPublisher(t).Publish(t.Context(), "s", 1, "out", src)
	check(t, err)
	for _, m := range modes {
		info, err := os.Stat(filepath.Join(published.Location, m.name))
		check(t, err)
		if got := info.Mode().Perm(); got != m.want {
			t.Errorf("%s has mode %v, want %v", m.name, got, m.want)
		}
	}
}

// Jobs of several users may publish to one root, and each must be able to open the lock files.
func TestOnlyUmaskRestrictsLockFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lock")
	previous := syscall.Umask(0o002)
	defer syscall.Umask(previous)
	l, err := lock(t.Context(), path)
	check(t, err)
	defer l.Close()

	info, err := os.Stat(path)
	check(t, err)
	if got, want := info.Mode().Perm(), fs.FileMode(0o664); got != want {
		t.Errorf("the lock file has mode %v, want %v", got, want)
	}
}
