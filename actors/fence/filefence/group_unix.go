//go:build unix

package filefence

import (
	"io/fs"
	"syscall"
)

// groupOf returns the ID of a file's group.
func groupOf(info fs.FileInfo) int { return int(info.Sys().(*syscall.Stat_t).Gid) }
