//go:build linux || darwin || freebsd

package recorder

import (
	"math"

	"golang.org/x/sys/unix"
)

// diskSpace returns the available and total bytes of the file system that contains dir. If they
// are unknown, it reports unlimited space.
func diskSpace(dir string) (free, total int64) {
	var stat unix.Statfs_t
	if err := unix.Statfs(dir, &stat); err != nil || stat.Blocks == 0 {
		return math.MaxInt64, math.MaxInt64
	}
	blockSize := int64(stat.Bsize) //nolint:unconvert // the type depends on the platform
	return int64(stat.Bavail) * blockSize, int64(stat.Blocks) * blockSize
}
