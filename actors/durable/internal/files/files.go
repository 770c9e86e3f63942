// Package files creates directories and writes files so that they survive a power failure.
package files

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
)

// Permissions of everything in a data directory.
const (
	DirMode  fs.FileMode = 0o700
	FileMode fs.FileMode = 0o600
)

// Sync syncs a file or a directory. Every sync in a data directory must use it, apart from those
// within etcd's log, because the simulation replaces it to learn what a power cut would lose.
var Sync = (*os.File).Sync

// MakeDir is like os.MkdirAll, but syncs each new directory.
func MakeDir(dir string) error {
	info, err := os.Stat(dir)
	if err == nil && !info.IsDir() {
		return &fs.PathError{Op: "open", Path: dir, Err: errors.New("not a directory")}
	}
	isRoot := filepath.Dir(dir) == dir // on Windows, a drive may be missing
	if !errors.Is(err, fs.ErrNotExist) || isRoot {
		return err
	}
	if err := MakeDir(filepath.Dir(dir)); err != nil {
		return err
	}
	if err := os.Mkdir(dir, DirMode); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(dir))
}

// Replace atomically and durably replaces the content of a small file.
func Replace(path string, data []byte) error {
	temp := path + ".new"
	file, err := os.OpenFile(temp, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, FileMode)
	if err != nil {
		return err
	}
	_, err = file.Write(data)
	if err == nil {
		err = Sync(file)
	}
	closeErr := file.Close()
	if err == nil {
		err = closeErr
	}
	if err != nil {
		return err
	}
	if err := os.Rename(temp, path); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// SyncDir syncs a directory, which makes the creation and renaming of its files durable. It does
// nothing on Windows, where syncing a directory fails.
func SyncDir(path string) error { return syncDir(runtime.GOOS, path) }

func syncDir(goos, path string) error {
	if goos == "windows" {
		return nil
	}
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	defer dir.Close()
	return Sync(dir)
}

// A SyncWriter writes a large file and syncs it in steps. One large sync at the end would stall the
// log, which shares the disk. The caller syncs the rest.
type SyncWriter struct {
	File     *os.File
	Interval int // bytes between two syncs

	unsynced int
}

func (w *SyncWriter) Write(data []byte) (total int, err error) {
	for chunk := range slices.Chunk(data, w.Interval) {
		n, err := w.File.Write(chunk)
		total += n
		w.unsynced += n
		if err == nil && w.unsynced >= w.Interval {
			w.unsynced = 0
			err = Sync(w.File)
		}
		if err != nil {
			return total, err
		}
	}
	return total, nil
}
