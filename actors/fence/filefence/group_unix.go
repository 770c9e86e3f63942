//go:build unix

package filefence

import (
	"io/fs"
	"syscall"
)

// groupOf returns the ID of a file's group.
func groupOf(info fs.FileInfo) int { return int(info.Sys().(*syscall.Stat_t).Gid) }

// linkCount returns the number of hard links to a file.
func linkCount(info fs.FileInfo) int { return int(info.Sys().(*syscall.Stat_t).Nlink) }
