package trace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/history"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// margin is how far beyond the requested period a directory is read, to find what led to a loss and
// what followed it.
const margin = 5 * time.Minute

// A historyFile is one file of a directory or a service.
type historyFile struct {
	name    string // for messages
	member  string // empty in a directory
	open    func() (io.ReadCloser, error)
	applied uint64        // the number of commands before its first
	start   time.Time     // of its snapshot
	instant lease.Instant // the same in engine time
	end     time.Time     // when it was last written
	read    bool
}

func newHistoryFile(name string, info *pb.HistoryFile, open func() (io.ReadCloser, error)) *historyFile {
	return &historyFile{
		name:    name,
		member:  info.Member,
		open:    open,
		applied: info.FirstCommand - 1,
		start:   info.Start.AsTime(),
		instant: lease.Instant(info.EngineTime),
		end:     info.Modified.AsTime(),
	}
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
	var firstCluster string
	for _, name := range names {
		path := filepath.Join(dir, name)
		info, cluster, err := history.Stat(path)
		l.EndIsLost = err != nil // the newest file decides
		if err != nil {
			errs = append(errs, err)
			l.skip(err)
			continue
		}
		firstCluster = cmp.Or(firstCluster, cluster)
		if cluster != "" && cluster != firstCluster {
			return nil, fmt.Errorf("%s has the files of two clusters, %.64q and %.64q; "+
				"the first line of a file names its cluster, so give each a directory of its own",
				dir, firstCluster, cluster)
		}
		open := func() (io.ReadCloser, error) { return history.Open(path) }
		l.files = append(l.files, newHistoryFile(path, info, open))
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

// Extent returns when the oldest file of a directory or service begins, and when any of its files
// was last written.
func (l *Log) Extent() (first, last Time) {
	byEnd := func(a, b *historyFile) int { return a.end.Compare(b.end) }
	newest := slices.MaxFunc(slices.Concat(l.files, l.spares), byEnd)
	return wallTime(l.oldest().start.In(l.zone())), wallTime(newest.end.In(l.zone()))
}

func (l *Log) oldest() *historyFile {
	oldest := l.files[0]
	for _, f := range l.spares {
		if f.applied < oldest.applied {
			oldest = f
		}
	}
	return oldest
}

// isEarly and isPast report whether t is before or after the period of interest and its margin.
func (l *Log) isEarly(t time.Time) bool { return !t.After(l.From.Add(-margin)) }
func (l *Log) isPast(t time.Time) bool  { return !l.To.IsZero() && t.After(l.To.Add(margin)) }

// selectFiles returns those of l.files that cover the period from l.From to l.To, and the file
// after them, if any. If the history begins later, it returns the last file, which tells where the
// history ends.
func (l *Log) selectFiles() (files []*historyFile, next *historyFile) {
	files = l.files
	if l.beginsLater() {
		return files[len(files)-1:], nil
	}
	end := slices.IndexFunc(files, func(f *historyFile) bool { return l.isPast(f.start) })
	if end >= 0 {
		next = files[end]
		files = files[:end]
	}
	i := slices.IndexFunc(files, func(f *historyFile) bool { return !l.isEarly(f.start) })
	if i < 0 {
		i = len(files)
	}
	return files[max(i-1, 0):], next
}

func (l *Log) beginsLater() bool { return !l.To.IsZero() && l.To.Before(l.oldest().start) }

func (l *Log) runFiles(ctx context.Context, emit func(*Event)) error {
	l.First = wallTime(l.oldest().start.In(l.zone()))
	files, next := l.selectFiles()
	l.planned = len(files)
	var h *historyTracer
	for i, file := range files {
		coversStart := i == 0 && (l.isEarly(file.start) || l.beginsLater())
		if !coversStart {
			h = l.fillGap(ctx, h, file.applied, emit)
		}
		if ctx.Err() != nil {
			return nil // Run returns the cause
		}
		h = l.read(ctx, h, file, emit)
	}
	if next == nil {
		h = l.fillGap(ctx, h, l.applied, emit)
		if h == nil {
			return errors.New("no history file for that time could be read")
		}
		// A service says where its history ends. If no file failed, the recorder is only late.
		if l.applied > 0 {
			l.EndIsLost = h.applied() < l.applied && len(l.Warnings) > 0
		}
		return nil
	}
	h = l.fillGap(ctx, h, next.applied, emit)
	l.findGap(h, next, emit)
	l.Last = wallTime(next.start.In(l.zone()))
	return nil
}

// read is like runFile, but reports progress and turns an error into a warning.
func (l *Log) read(ctx context.Context, h *historyTracer, file *historyFile, emit func(*Event)) *historyTracer {
	file.read = true
	l.started++
	if l.Progress != nil {
		l.Progress(l.started, l.planned)
	}
	h, err := l.runFile(ctx, h, file, emit)
	isNewest := file == l.files[len(l.files)-1]
	if isNewest && errors.Is(err, history.ErrTruncated) { // the server may still be writing
		l.Warnings = append(l.Warnings, fmt.Sprintf("%v and was ignored", err))
	} else if err != nil && ctx.Err() == nil {
		l.skip(err)
		l.EndIsLost = l.EndIsLost || isNewest
	}
	return h
}

// runFile continues the tracer h with a file, or starts a new one if h is nil or there is a gap. It
// returns the tracer for the next file.
func (l *Log) runFile(
	ctx context.Context, h *historyTracer, file *historyFile, emit func(*Event),
) (*historyTracer, error) {
	in, err := file.open()
	if err != nil {
		return h, err
	}
	defer in.Close()
	reader, state, err := history.NewReader(in, file.name)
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
func (l *Log) epochsBefore(file *historyFile) []epoch {
	var clock wallClock
	for _, earlier := range l.files {
		if earlier.applied < file.applied {
			clock.set(earlier.instant, earlier.start)
		}
	}
	return clock.epochs
}

// findGap emits a Gap if commands are missing before a file, and reports whether it did. h is nil
// if no earlier file could be read.
func (l *Log) findGap(h *historyTracer, file *historyFile, emit func(*Event)) bool {
	e := &Event{Kind: Gap, Expires: wallTime(file.start.In(l.zone()))}
	switch {
	case h == nil && file.applied > l.oldest().applied && file.start.After(l.From):
		e.At = l.First
		e.Text = "the history has a gap until " + e.Expires.String()
	case h != nil && h.applied() < file.applied:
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
