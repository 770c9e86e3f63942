package trace

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/history"
	"github.com/leasekeeper/lkactor/sequencer/oplog"
)

// peekSize is how much of a log is examined to detect its format.
const peekSize = 64 << 10

// Patterns for the start of a log.
const (
	plainStart     = `^\s*(\[\s*[\["\]]|(\[\s*)?\{\s*("result".*?)?"op"\s*:\s*\[)`
	operationStart = `^\[\s*"\w+"\s*,\s*[-\d]`
)

// A Log is a history directory, the history of a service, or an input whose format is detected from
// its content.
type Log struct {
	io.Reader        // nil for a directory or a service
	Name      string // for messages

	// From and To are the period of interest. Either may be zero. [Log.Run] skips the files of a
	// directory that are far outside it, but does not filter events.
	From, To time.Time
	// Zone is the zone of the times in a history. The default is UTC.
	Zone *time.Location
	// Progress, if not nil, is called before each file of a directory, counting from 1.
	Progress func(file, files int)

	// First is the time at which the log begins. It is set before the first event. Last is the time
	// up to which [Log.Run] has read it, which is its end unless that is after To.
	First, Last Time
	// EndIsLost is set by [Log.Run] if the history goes on after Last, in a file that is unusable.
	EndIsLost bool
	// Warnings lists the irregularities that were tolerated.
	Warnings []string

	start []byte

	files            []*historyFile // of one member, oldest first
	spares           []*historyFile // of the other members, grouped by member
	applied          uint64         // the number of commands that a service had applied when it listed them
	started, planned int            // the files so far, for Progress
}

func (l *Log) zone() *time.Location { return cmp.Or(l.Zone, time.UTC) }

// NewLog reads the start of r. It returns an error if that fails or r is empty.
func NewLog(r io.Reader, name string) (*Log, error) {
	buffered := bufio.NewReaderSize(r, peekSize)
	start, err := buffered.Peek(peekSize)
	start = bytes.Clone(bytes.TrimSpace(start))
	switch {
	case err != nil && err != io.EOF && len(start) == 0: // otherwise it recurs at a known line
		return nil, err
	case err == io.EOF && len(start) == 0:
		return nil, fmt.Errorf("%s:1: the log is empty", name)
	}
	return &Log{Reader: buffered, Name: name, start: start}, nil
}

// IsHistory reports whether l is a history file or directory.
func (l *Log) IsHistory() bool { return l.files != nil || history.Detect(l.start) }

// IsPlain reports whether l starts like a plain log, with or without recorded results.
func (l *Log) IsPlain() bool { return regexp.MustCompile(plainStart).Match(l.start) }

// Decoder returns a decoder for a plain log or a file of results, which may be one JSON array or
// one value per line.
func (l *Log) Decoder() *oplog.Decoder {
	first := jsontext.NewDecoder(bytes.NewReader(l.start), jsontext.AllowInvalidUTF8(true))
	severalValues := first.SkipValue() == nil && first.InputOffset() < int64(len(l.start))
	startsWithOperation := regexp.MustCompile(operationStart).Match(l.start)
	startsWithArray := bytes.HasPrefix(l.start, []byte("["))
	if severalValues || startsWithOperation || !startsWithArray {
		return oplog.NewDecoder(l, l.Name, oplog.Lines)
	}
	return oplog.NewDecoder(l, l.Name, oplog.Array)
}

// Run runs a plain log or a history and calls emit for each event. It stops at the first
// error from emit and returns it. Errors in the log start with its name and a line number.
func (l *Log) Run(ctx context.Context, emit func(*Event) error) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	run := l.runPlain
	if l.IsHistory() {
		run = l.runHistory
	}
	err := run(ctx, func(e *Event) {
		if ctx.Err() == nil {
			if err := emit(e); err != nil {
				stop(err)
			}
		}
	})
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	return err
}

func (l *Log) runPlain(ctx context.Context, emit func(*Event)) error {
	decoder := l.Decoder()
	p := NewPlain(emit)
	for ctx.Err() == nil {
		var op lease.Operation
		_, err := decoder.ReadRecord(&op)
		switch {
		case err == io.EOF && p.position.Operation == 0:
			return fmt.Errorf("%s:1: the log has no operations", l.Name)
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		}

		now := p.machine.Now()
		goesBack := !op.Untimed && op.At < now
		if goesBack && l.Warnings == nil {
			l.Warnings = append(l.Warnings, fmt.Sprintf(
				"%s: operation %d goes back in time, from %d to %d; the clock stays at %[3]d (O11)",
				l.Name, p.position.Operation+1, now, op.At))
		}
		p.Do(&op)
		l.Last = p.time(p.machine.Now())
	}
	return nil
}

func (l *Log) runHistory(ctx context.Context, emit func(*Event)) error {
	if l.files != nil {
		return l.runFiles(ctx, emit)
	}
	reader, machine, err := history.NewReader(l, l.Name)
	if err != nil {
		return err
	}
	h := newHistoryTracer(machine, l.zone(), emit)
	if h.clock.isSet() {
		l.First = h.now()
	}
	h.begin()
	err = l.runCommands(ctx, h, reader)
	if errors.Is(err, history.ErrTruncated) { // the server may still be writing
		l.Warnings = append(l.Warnings, fmt.Sprintf("%v and was ignored", err))
		return nil
	}
	return err
}

// runCommands applies the remaining commands of a history file.
func (l *Log) runCommands(ctx context.Context, h *historyTracer, reader *history.Reader) error {
	defer func() { l.Last = h.now() }()
	for ctx.Err() == nil {
		cmd, err := reader.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		h.apply(cmd)
		if !l.First.Valid {
			l.First = h.now()
		}
	}
	return nil
}
