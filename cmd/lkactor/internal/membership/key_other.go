//go:build !unix

package membership

import (
	"io/fs"
	"os"
)

// copyOwner does nothing on systems where a new file inherits access from its directory.
func copyOwner(*os.File, fs.FileInfo) error { return nil }

// makePrivate does nothing, for the same reason.
func makePrivate(*os.File) error { return nil }

// syncDir does nothing on systems that cannot sync a directory.
func syncDir(string) error { return nil }
