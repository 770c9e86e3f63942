//go:build !unix

package filefence

import "io/fs"

// groupOf returns -1, because files have no group here.
func groupOf(fs.FileInfo) int { return -1 }

// linkCount returns 1, because the number of hard links is unknown here.
func linkCount(fs.FileInfo) int { return 1 }
