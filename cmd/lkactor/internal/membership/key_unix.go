//go:build unix

package membership

import (
	"io/fs"
	"os"
	"syscall"
)

// copyOwner gives f the owner and group of another file, so that a server can still read an auth
// file that root has updated.
func copyOwner(f *os.File, from fs.FileInfo) error {
	stat := from.Sys().(*syscall.Stat_t)
	return f.Chown(int(stat.Uid), int(stat.Gid))
}

// makePrivate restricts f to its owner if it is a regular file that everyone can read. That is how
// the shell creates the target of a redirection under the usual umask.
func makePrivate(f *os.File) error {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	worldReadable := info.Mode().Perm()&0o004 != 0
	if !info.Mode().IsRegular() || !worldReadable {
		return nil
	}
	return f.Chmod(0o600)
}

// syncDir makes the names in a directory durable.
func syncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	defer dir.Close()
	return dir.Sync()
}
