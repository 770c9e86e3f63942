package recorder

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/leasekeeper/lkactor/actors/durable/internal/files"
	"github.com/leasekeeper/lkactor/sequencer/history"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// maxPendingBytes limits the commands that are buffered while a new file's snapshot is written.
// Beyond it, Append waits.
const maxPendingBytes = 16 << 20

// A Recorder appends commands to the newest history file. Its methods must be called by one
// goroutine at a time, except that Sync may be called concurrently.
//
// Errors are permanent. In particular, Sync keeps failing, which stops the journal from deleting
// log entries. After a restart, those entries fill in what the history is missing.
type Recorder struct {
	dir    string
	limits Limits

	// slow is held while syncing or starting a file. Append normally does not need it.
	slow *semaphore.Weighted

	mu       sync.Mutex // guards the following fields
	file     *os.File   // nil if there is none, or while it is being started
	end      position   // Applied includes the pending commands, but Offset does not
	fullSize int64      // the size at which file is rotated
	unsynced int        // bytes written since the last background sync began
	pending  bytes.Buffer
	err      error
}

// Open opens or creates a history directory, and repairs the end of its newest file. The caller
// must ensure that no other Recorder uses it.
func Open(dir string, limits Limits) (*Recorder, error) {
	r := &Recorder{dir: dir, limits: limits, fullSize: limits.FileBytes, slow: semaphore.NewWeighted(1)}
	if err := r.resume(); err != nil {
		return nil, fmt.Errorf("opening the history: %w", err)
	}
	return r, nil
}

// NeedsFile reports whether StartFile must be called before p is appended.
func (r *Recorder) NeedsFile(p *pb.Proposal) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.end.File == "" || p.Applied > r.end.Applied:
		return true
	case r.file == nil || p.Applied < r.end.Applied: // a file is being started, or p is a replay
		return false
	case r.end.Offset >= r.fullSize && r.slow.TryAcquire(1): // rotation can wait until a sync is over
		r.slow.Release(1)
		return true
	}
	info, err := os.Stat(filepath.Join(r.dir, r.end.File))
	return err != nil || info.Size() < r.end.Offset // deleted or truncated
}

// StartFile begins a new file and deletes old ones. In the background, it calls writeStart to write
// the state after the given number of commands. The file appears once that state is durable.
// StartFile calls done when it no longer needs writeStart. If it fails, later calls to the Recorder
// return the error.
func (r *Recorder) StartFile(applied uint64, writeStart func(io.Writer) error, done func()) {
	_ = r.slow.Acquire(context.Background(), 1)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.err != nil {
		r.slow.Release(1)
		done()
		return
	}
	previous, name := r.file, fileName(applied+1)
	r.file, r.end = nil, position{File: name, Applied: applied}
	r.pending.Reset() // left over if the last file was deleted while it was being started
	go func() {
		defer r.slow.Release(1)
		file, size, err := r.create(previous, name, writeStart)
		done()
		fullSize := max(r.limits.FileBytes, 2*size)
		if err == nil {
			err = r.prune(fullSize)
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.file, r.end.Offset, r.fullSize = file, size, fullSize
		if r.setErr(ignoreDeleted(err)); r.err == nil && file == nil {
			r.end.File = "" // try again with the next command
		}
		r.flush()
		r.pending = bytes.Buffer{} // it may have grown large
	}()
}

// create closes the previous file, if any. It then atomically creates the next one, and returns it
// with its size.
func (r *Recorder) create(previous *os.File, name string, writeStart func(io.Writer) error) (*os.File, int64, error) {
	if previous != nil {
		if err := cmp.Or(previous.Sync(), previous.Close()); err != nil {
			return nil, 0, err
		}
	}
	if err := files.MakeDir(r.dir); err != nil { // it may have been deleted
		return nil, 0, err
	}
	tmp, path := filepath.Join(r.dir, tmpFile), filepath.Join(r.dir, name)
	file, err := os.OpenFile(tmp, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, files.FileMode)
	if err != nil {
		return nil, 0, err
	}
	w := bufio.NewWriter(&files.SyncWriter{W: file, File: file})
	err = cmp.Or(writeStart(w), w.Flush(), file.Sync())
	size, seekErr := file.Seek(0, io.SeekCurrent)
	if err := cmp.Or(err, seekErr, file.Close()); err != nil {
		return nil, 0, errors.Join(err, os.Remove(tmp))
	}
	if err := cmp.Or(os.Rename(tmp, path), files.SyncDir(r.dir)); err != nil {
		return nil, 0, err
	}
	file, err = os.OpenFile(path, os.O_WRONLY, 0)
	return file, size, err
}

// Append records the commands of p that are not in the history yet. It does not wait for a sync.
func (r *Recorder) Append(p *pb.Proposal) error {
	r.mu.Lock()
	for i, cmd := range p.Commands {
		if r.err == nil && p.Applied+uint64(i) == r.end.Applied {
			r.setErr(history.WriteLine(&r.pending, cmd))
			r.end.Applied++
		}
	}
	r.flush()
	r.syncInBackground()
	full, err := r.pending.Len() > maxPendingBytes, r.err
	r.mu.Unlock()
	if full {
		return r.Sync()
	}
	return err
}

// flush writes the pending commands if the file is ready. The caller must hold r.mu.
func (r *Recorder) flush() {
	if r.file == nil || r.err != nil {
		return
	}
	if _, err := r.file.WriteAt(r.pending.Bytes(), r.end.Offset); err != nil {
		_ = r.file.Truncate(r.end.Offset) // if this fails too, Open removes the partial line
		r.setErr(err)
		return
	}
	r.end.Offset += int64(r.pending.Len())
	r.unsynced += r.pending.Len()
	r.pending.Reset()
}

// syncInBackground starts a sync once enough data is unsynced. It skips a file that is full,
// because rotation needs r.slow too and back-to-back syncs would postpone it forever. The caller
// must hold r.mu.
func (r *Recorder) syncInBackground() {
	if r.unsynced < files.SyncBytes || r.file == nil || r.end.Offset >= r.fullSize || !r.slow.TryAcquire(1) {
		return
	}
	r.unsynced = 0
	go func(file *os.File) {
		defer r.slow.Release(1)
		err := file.Sync()
		r.mu.Lock()
		defer r.mu.Unlock()
		r.setErr(err)
	}(r.file)
}

// Sync returns when every command appended before the call is durable.
func (r *Recorder) Sync() error {
	_ = r.slow.Acquire(context.Background(), 1)
	defer r.slow.Release(1)
	return r.sync()
}

// sync implements Sync. The caller must hold r.slow.
func (r *Recorder) sync() error {
	r.mu.Lock()
	file, end, err := r.file, r.end, r.err
	r.mu.Unlock()
	if file == nil || err != nil {
		return err
	}
	if err = file.Sync(); err == nil {
		err = ignoreDeleted(r.writeCheckpoint(end))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.setErr(err)
	return r.err
}

// Close syncs and closes the history. The Recorder must not be used afterwards.
func (r *Recorder) Close() error {
	_ = r.slow.Acquire(context.Background(), 1)
	defer r.slow.Release(1)
	_ = r.sync() // sets r.err
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.file != nil {
		r.setErr(r.file.Close())
		r.file = nil
	}
	return r.err
}

// setErr records the first error. The caller must hold r.mu.
func (r *Recorder) setErr(err error) {
	if r.err == nil && err != nil {
		r.err = fmt.Errorf("writing the history: %w; a restart adds the missing commands", err)
	}
}
