package recorder

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// Limits bounds the size of a history.
type Limits struct {
	// FileBytes is the size at which a new file begins. A file always grows to twice the size of
	// its snapshot, so that a large state does not cause constant rotation.
	FileBytes int64
	// TotalBytes is the total size above which the oldest files are deleted. The newest file is
	// always kept.
	TotalBytes int64
}

// list returns the names of the history files, oldest first.
func (r *Recorder) list() []string {
	names, _ := fs.Glob(os.DirFS(r.dir), fileNamePattern) // the pattern is valid
	return names
}

// prune deletes the oldest files until the newest can grow to fullSize without exceeding
// Limits.TotalBytes.
func (r *Recorder) prune(fullSize int64) error {
	names, total := r.list(), fullSize
	for _, name := range slices.Backward(names[:max(len(names)-1, 0)]) {
		path := filepath.Join(r.dir, name)
		info, err := os.Stat(path)
		if err == nil {
			if total += info.Size(); total > r.limits.TotalBytes {
				err = os.Remove(path)
			}
		}
		if err := ignoreDeleted(err); err != nil {
			return err
		}
	}
	return nil
}

// ignoreDeleted returns nil if err was caused by an operator deleting files, and otherwise err.
func ignoreDeleted(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
