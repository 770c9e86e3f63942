package mcp

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// lockForPath returns the lock that protects a file in the shared folder: its shortest path from
// root, with forward slashes. It rejects symbolic links, which would give a file a second name and
// therefore a second lock.
func lockForPath(root, path string) (string, error) {
	relative := strings.TrimPrefix(filepath.FromSlash(path), root+string(filepath.Separator))
	if !filepath.IsLocal(relative) {
		return "", fmt.Errorf("%q is not a path inside the shared folder", path)
	}
	// Check before cleaning, because "link/.." need not be the directory that contains the link.
	current := root
	for part := range strings.SplitSeq(relative, string(filepath.Separator)) {
		current = filepath.Join(current, part)
		if info, err := os.Lstat(current); err == nil && info.Mode().Type() == fs.ModeSymlink {
			return "", fmt.Errorf("%q contains the symbolic link %q: use the file's real path", path, part)
		}
	}
	return filepath.ToSlash(filepath.Clean(relative)), nil
}

// copyMode sets the mode of f to that of the file at path, if there is one. As with any write, the
// setuid and setgid bits are lost.
func copyMode(f *os.File, path string) error {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return f.Chmod(info.Mode().Perm())
}
