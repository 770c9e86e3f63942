package trace

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/history"
)

// margin is how far beyond the requested period a directory is read, to find what led to a loss and
// what followed it.
const margin = 5 * time.Minute

// A historyFile is one file of a history directory.
type historyFile struct {
	path    string
	applied uint64        // the number of commands before its first
	start   time.Time     // of its snapshot
	instant lease.Instant // the same in engine time
}

// NewDirectory returns the log that consists of the history files in dir, which may also be a data
// directory. It reads only the first lines of each file. An unreadable file causes a warning.
func NewDirectory(dir string) (*Log, error) {
	if info, err := os.Stat(filepath.Join(dir, "history")); err == nil && info.IsDir() {
		dir = filepath.Join(dir, "history")
	}
	names, err := history.List(dir)
	if err != nil {
		return nil, err
	}
	if len(names) == 0 {
		return nil, fmt.Errorf("%s has no history files; a server writes them to DATA/history", dir)
	}

	l := &Log{Name: dir}
	var errs []error
	for _, name := range names {
		file, err := readStart(filepath.Join(dir, name))
		if err != nil {
			errs = append(errs, err)
			l.skip(err)
			continue
		}
		l.files = append(l.files, file)
	}
	if len(l.files) == 0 {
		return nil, errors.Join(errs...)
	}
	return l, nil
}

// skip records that the rest of a file cannot be used.
func (l *Log) skip(err error) {
	l.Warnings = append(l.Warnings, fmt.Sprintf("%v; the rest of this file was skipped", err))
}

// openHistoryFile opens a file, which the server may have compressed since it was listed.
func openHistoryFile(path string) (*os.File, error) {
	file, err := os.Open(path)
	if !errors.Is(err, fs.ErrNotExist) {
		return file, err
	}
	compressed, compressedErr := os.Open(path + history.CompressedSuffix)
	if compressedErr != nil {
		return file, err // the error names the uncompressed file
	}
	return compressed, nil
}

func readStart(path string) (historyFile, error) {
	in, err := openHistoryFile(path)
	if err != nil {
		return historyFile{}, err
	}
	defer in.Close()
	engine, err := history.ReadEngineState(in, path)
	if err != nil {
		return historyFile{}, err
	}
	file := historyFile{path: path, applied: engine.Applied, instant: lease.Instant(engine.Time)}
	if engine.Epoch.IsValid() {
		file.start = engine.Epoch.AsTime().Add(time.Duration(engine.Time))
		return file, nil
	}

	// The first file of a cluster learns the time from its first command.
	if _, err := in.Seek(0, io.SeekStart); err != nil {
		return file, err
	}
	reader, _, err := history.NewReader(in, path)
	if err != nil {
		return file, err
	}
	cmd, _ := reader.Next() // Run reports any error
	file.instant = lease.Instant(cmd.GetTime())
	file.start = cmd.GetTick().GetWallTime().AsTime()
	return file, nil
}

// selectFiles returns the files that cover the period from l.From to l.To, and the file after them,
// if any. If the history begins later, it returns the last file, which tells where the history
// ends.
func (l *Log) selectFiles() (files []historyFile, next *historyFile) {
	files = l.files
	if !l.To.IsZero() && l.To.Before(files[0].start) {
		return files[len(files)-1:], nil
	}
	firstAfter := func(t time.Time) int {
		return slices.IndexFunc(files, func(f historyFile) bool { return f.start.After(t) })
	}
	if i := firstAfter(l.To.Add(margin)); i > 0 && !l.To.IsZero() {
		next = &files[i]
		files = files[:i]
	}
	i := firstAfter(l.From.Add(-margin))
	if i < 0 {
		i = len(files)
	}
	return files[max(i-1, 0):], next
}

func (l *Log) runDirectory(ctx context.Context, emit func(*Event)) {
	l.First = wallTime(l.files[0].start.In(l.zone()))
	files, next := l.selectFiles()
	var h *historyTracer
	for i, file := range files {
		if ctx.Err() != nil {
			return
		}
		if l.Progress != nil {
			l.Progress(i+1, len(files))
		}
		var err error
		h, err = l.runFile(ctx, h, file, emit)
		isBeingWritten := errors.Is(err, history.ErrTruncated) && file == l.files[len(l.files)-1]
		if isBeingWritten {
			l.Warnings = append(l.Warnings, fmt.Sprintf("%v and was ignored", err))
		} else if err != nil {
			l.skip(err)
		}
	}
	if next != nil {
		l.findGap(h, *next, emit)
		l.Last = wallTime(next.start.In(l.zone()))
	}
}

// runFile continues the tracer h with a file, or starts a new one if h is nil or there is a gap. It
// returns the tracer for the next file.
func (l *Log) runFile(
	ctx context.Context, h *historyTracer, file historyFile, emit func(*Event),
) (*historyTracer, error) {
	in, err := openHistoryFile(file.path)
	if err != nil {
		return h, err
	}
	defer in.Close()
	reader, state, err := history.NewReader(in, file.path)
	if err != nil {
		return h, err
	}

	hasGap := l.findGap(h, file, emit)
	if hasGap || h == nil {
		h = newHistoryTracer(state, l.zone(), emit)
		h.clock.epochs = append(l.epochsBefore(file), h.clock.epochs...)
		h.begin()
		h.position.Operation = int64(file.applied)
	}

	// Files overlap if the server has applied its log again, or if they come from several members.
	alreadyApplied := h.position.Operation - int64(file.applied)
	for range alreadyApplied {
		_, err := reader.Next()
		if err == io.EOF {
			return h, nil
		}
		if err != nil {
			return h, err
		}
	}
	return h, l.runCommands(ctx, h, reader)
}

// epochsBefore returns the epochs at which the earlier files began. They date the leases of a
// snapshot that were granted before an outage.
func (l *Log) epochsBefore(file historyFile) []epoch {
	var clock wallClock
	for _, earlier := range l.files[:slices.Index(l.files, file)] {
		clock.set(earlier.instant, earlier.start)
	}
	return clock.epochs
}

// findGap emits a Gap if commands are missing before a file, and reports whether it did. h is nil
// if no earlier file could be read.
func (l *Log) findGap(h *historyTracer, file historyFile, emit func(*Event)) bool {
	e := &Event{Kind: Gap, Expires: wallTime(file.start.In(l.zone()))}
	switch {
	case h == nil && file != l.files[0] && file.start.After(l.From):
		e.At = l.First
		e.Text = "the history has a gap until " + e.Expires.String()
	case h != nil && uint64(h.position.Operation) < file.applied:
		e.At = h.now()
		e.Position = h.position
		e.Text = fmt.Sprintf("the history has a gap until %s: operations %d to %d are missing",
			e.Expires, e.Operation+1, file.applied)
	default:
		return false
	}
	emit(e)
	return true
}
