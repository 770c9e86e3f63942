//go:build !unix

package filefence

import "io/fs"

// groupOf returns -1, because files have no group here.
func groupOf(fs.FileInfo) int { return -1 }
