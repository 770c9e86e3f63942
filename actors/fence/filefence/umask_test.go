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
