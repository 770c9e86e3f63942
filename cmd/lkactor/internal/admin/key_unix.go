//go:build unix

package admin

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
