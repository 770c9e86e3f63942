//go:build unix

package filefence

import (
	"io/fs"
	"os"
	"syscall"
)

// copyGroup gives path the group of the file that from describes.
func copyGroup(path string, from fs.FileInfo) error {
	return os.Lchown(path, -1, int(from.Sys().(*syscall.Stat_t).Gid))
}
