//go:build !unix

package filefence

import "io/fs"

// copyGroup does nothing, because files have no group here.
func copyGroup(string, fs.FileInfo) error { return nil }
