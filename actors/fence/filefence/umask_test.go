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

// Files keep their permissions and directories get the default ones, both subject to the umask.
func TestPublishAppliesUmask(t *testing.T) {
	dir := t.TempDir()
	script := filepath.Join(dir, "private", "script")
	private := filepath.Dir(script)
	check(t, os.Mkdir(private, 0o700))
	check(t, os.WriteFile(script, nil, 0o600))
	check(t, os.Chmod(script, 0o747))
	src, err := fence.NewSource(dir)
	check(t, err)

	previous := syscall.Umask(0o027)
	defer syscall.Umask(previous)
	published, err := newPublisher(t).Publish(t.Context(), "s", 1, "out", src)
	check(t, err)
	for name, want := range map[string]fs.FileMode{"private": 0o750, "private/script": 0o740} {
		info, err := os.Stat(filepath.Join(published.Location, name))
		check(t, err)
		if got := info.Mode().Perm(); got != want {
			t.Errorf("%s has mode %v, want %v", name, got, want)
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
