//go:build !unix

package admin

import (
	"io/fs"
	"os"
)

// copyOwner does nothing on systems where a new file inherits access from its directory.
func copyOwner(*os.File, fs.FileInfo) error { return nil }
