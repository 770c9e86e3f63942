//go:build darwin || freebsd

package filefence

import (
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// remoteType returns the type of the file system at path if it is a network or FUSE one, and
// otherwise "". Those do not guarantee the flock, rename and fsync that publishing relies on.
func (posix) remoteType(path string) (string, error) {
	var stat unix.Statfs_t
	if err := unix.Statfs(path, &stat); err != nil {
		return "", &os.PathError{Op: "statfs", Path: path, Err: err}
	}
	name := unix.ByteSliceToString(stat.Fstypename[:])
	if stat.Flags&unix.MNT_LOCAL == 0 || strings.Contains(name, "fuse") {
		return name, nil
	}
	return "", nil
}
