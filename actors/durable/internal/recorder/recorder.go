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
const maxPendingBytes = 64 << 20

// A Recorder appends commands to the newest history file. Its methods must be called by one
// goroutine at a time, except that Sync may be called concurrently.
//
// Errors are permanent. In particular Sync keeps failing, so the journal retains the log entries
// from which a restart completes the history.
type Recorder struct {
	dir string

	// slow is held while syncing or starting a file, which Append normally does not wait for.
	slow *semaphore.Weighted

	mu      sync.Mutex // guards the following fields
	file    *os.File   // nil if there is none, or while it is being started
	end     position   // Applied includes the pending commands, but Offset does not
	pending bytes.Buffer
	err     error
}

// Open opens or creates a history directory, and repairs the end of its newest file. The caller
// must ensure that no other Recorder uses it.
func Open(dir string) (*Recorder, error) {
	r := &Recorder{dir: dir, slow: semaphore.NewWeighted(1)}
	if err := r.resume(); err != nil {
		return nil, fmt.Errorf("opening the history: %w", err)
	}
	return r, nil
}

// NeedsFile reports whether StartFile must be called before p is appended.
func (r *Recorder) NeedsFile(p *pb.Proposal) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.end.File == "" || p.Applied > r.end.Applied
}

// StartFile begins a file with the state after the given number of commands. It calls writeStart
// in the background, and the file appears once that is durable. Later calls report any error.
func (r *Recorder) StartFile(applied uint64, writeStart func(io.Writer) error) {
	_ = r.slow.Acquire(context.Background(), 1)
	if r.closeFile() != nil {
		r.slow.Release(1)
		return
	}
	name := fileName(applied + 1)
	r.mu.Lock()
	r.end = position{File: name, Applied: applied}
	r.mu.Unlock()
	go func() {
		defer r.slow.Release(1)
		file, size, err := r.create(name, writeStart)
		r.mu.Lock()
		defer r.mu.Unlock()
		r.file, r.end.Offset = file, size
		r.setErr(err)
		r.flush()
		r.pending = bytes.Buffer{} // it may have grown large
	}()
}

// create atomically creates a file, and returns it with its size.
func (r *Recorder) create(name string, writeStart func(io.Writer) error) (*os.File, int64, error) {
	tmp, path := filepath.Join(r.dir, tmpFile), filepath.Join(r.dir, name)
	file, err := os.OpenFile(tmp, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, files.FileMode)
	if err != nil {
		return nil, 0, err
	}
	w := bufio.NewWriter(file)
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

// Append records the commands of p that are not in the history yet. It does not sync them.
func (r *Recorder) Append(p *pb.Proposal) error {
	r.mu.Lock()
	for i, cmd := range p.Commands {
		if r.err == nil && p.Applied+uint64(i) == r.end.Applied {
			r.setErr(history.WriteLine(&r.pending, cmd))
			r.end.Applied++
		}
	}
	r.flush()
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
	r.pending.Reset()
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
		err = r.writeCheckpoint(end)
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
	return r.closeFile()
}

// closeFile syncs and closes the current file, if any. The caller must hold r.slow.
func (r *Recorder) closeFile() error {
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
