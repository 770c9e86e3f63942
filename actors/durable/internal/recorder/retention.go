package recorder

import (
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/leasekeeper/lkactor/sequencer/history"
)

// maxReserveBytes is the free space that the history leaves to the Raft log and its snapshots. On a
// small disk, it leaves a quarter instead.
const maxReserveBytes = 512 << 20

// list returns the names of the history files, oldest first.
func (r *Recorder) list() []string {
	names, _ := history.List(r.dir) // writing to the directory fails too, and reports the cause
	return names
}

// archive compresses the finished files and deletes the oldest, whenever a new file has begun.
func (r *Recorder) archive() {
	for {
		select {
		case <-r.finished:
		case <-r.ctx.Done():
			return
		}
		if err := r.archiveOnce(); err != nil && r.ctx.Err() == nil {
			r.config.Warn("cannot compress or delete an old history file", "error", err)
		}
	}
}

func (r *Recorder) archiveOnce() error {
	r.mu.Lock()
	newest := r.newest
	total := r.newestLimit
	r.mu.Unlock()

	// Files with later names are left alone, because the writer may have moved on to one of them.
	finished := slices.DeleteFunc(r.list(), func(name string) bool { return name >= newest })
	var firstErr error
	// Add up the sizes from newest to oldest, so that the files beyond the limit are the oldest.
	for _, name := range slices.Backward(finished) {
		if total <= r.config.TotalBytes {
			size, err := r.compress(name)
			firstErr = firstFailure(firstErr, err)
			total += size
		}
		if total > r.config.TotalBytes {
			path := filepath.Join(r.dir, strings.TrimSuffix(name, history.CompressedSuffix))
			firstErr = firstFailure(firstErr, os.Remove(path))
			firstErr = firstFailure(firstErr, os.Remove(path+history.CompressedSuffix))
		}
	}
	return firstErr
}

// firstFailure returns first, or else err unless it is about a file that has been deleted.
func firstFailure(first, err error) error {
	if first != nil || errors.Is(err, fs.ErrNotExist) {
		return first
	}
	return err
}

// compress replaces a file with a compressed copy, unless it is one. It returns the size of the
// file that remains.
func (r *Recorder) compress(name string) (int64, error) {
	path := filepath.Join(r.dir, name)
	if strings.HasSuffix(name, history.CompressedSuffix) {
		return fileSize(path), nil
	}
	compressed := path + history.CompressedSuffix
	err := replace(compressed, tmpArchive, func(out io.Writer) error {
		return r.copyCompressed(out, path)
	})
	if err != nil {
		return fileSize(path), err
	}
	return fileSize(compressed), os.Remove(path)
}

func (r *Recorder) copyCompressed(out io.Writer, path string) error {
	in, err := os.Open(path)
	if err != nil {
		return err
	}
	defer in.Close()
	zipped := gzip.NewWriter(out)
	for r.ctx.Err() == nil {
		_, err := io.CopyN(zipped, in, syncBytes)
		if err == io.EOF {
			return zipped.Close()
		}
		if err != nil {
			return err
		}
	}
	return r.ctx.Err()
}

// fileSize returns 0 for a file that does not exist.
func fileSize(path string) int64 {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return info.Size()
}

// makeRoom deletes the oldest files, other than keep, until n more bytes leave the reserve free.
func (r *Recorder) makeRoom(n int64, keep string) error {
	hasRoom := func() bool {
		free, total := r.config.diskSpace(r.dir)
		return free-n >= min(maxReserveBytes, total/4)
	}
	if hasRoom() {
		return nil
	}

	deleted := 0
	defer func() {
		if deleted > 0 {
			r.config.Warn("deleted old history files because the disk is almost full", "count", deleted)
		}
	}()
	for _, name := range r.list() {
		if name == keep {
			continue
		}
		err := os.Remove(filepath.Join(r.dir, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		deleted++
		if hasRoom() {
			return nil
		}
	}
	return fmt.Errorf("the disk of %s is almost full", r.dir)
}
