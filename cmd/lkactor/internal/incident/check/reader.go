package check

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

const (
	maxLineBytes   = 16 << 20
	maxJoinedBytes = 4 << 10 // an entry stops absorbing continuation lines at this size
	orderSample    = 1000    // entries examined to detect a newest-first log
)

var (
	ansiColor = lazy("\x1b\\[[0-9;]*m")
	// julHeader matches the first of the two lines that java.util.logging writes for an entry.
	julHeader = lazy(`^\w{3} \d+, \d{4} [\d:]+ [AP]M \S+( \S+)?$`)
)

// A reader splits one file into entries.
type reader struct {
	name    string
	mapping Mapping
	times   timeParser
	table   *table // nil unless the first line is a CSV header

	lines     int
	truncated bool // a newest-first log had more than maxEvents entries
}

// read calls emit for each entry, oldest first. It streams, unless the log is newest first.
func (r *reader) read(ctx context.Context, in io.Reader, emit func(*entry)) error {
	var held []*entry      // the first entries, or all of a newest-first log
	var previous time.Time // the latest timestamp among the first entries
	count := 0
	trend := 0 // the number of steps forward in time, minus those backward
	flush := func() {
		if trend < 0 {
			slices.Reverse(held)
		}
		for _, e := range held {
			emit(e)
		}
		held = held[:0]
	}
	defer flush()
	return r.scan(ctx, in, func(e *entry) {
		count++
		if count <= orderSample {
			e.parse()
			if e.form != noTimestamp {
				if !previous.IsZero() {
					trend += e.time.Compare(previous)
				}
				previous = e.time
			}
		}
		r.truncated = len(held) >= max(maxEvents, orderSample)
		if !r.truncated {
			held = append(held, e)
		}
		if count >= orderSample && trend >= 0 {
			flush()
		}
	})
}

// scan calls emit for each entry, in file order.
func (r *reader) scan(ctx context.Context, in io.Reader, emit func(*entry)) error {
	scanner := bufio.NewScanner(in)
	scanner.Buffer(nil, maxLineBytes)
	var pending *entry
	for scanner.Scan() && ctx.Err() == nil {
		r.lines++
		text := strings.TrimPrefix(scanner.Text(), "\ufeff")
		if strings.Contains(text, "\x1b") {
			text = ansiColor.get().ReplaceAllString(text, "")
		}
		switch {
		case isBinary(text):
			return fmt.Errorf("%s:%d: binary data; a log must be UTF-8 text or gzip", r.name, r.lines)
		case strings.TrimSpace(text) == "":
			continue
		case pending == nil && r.table == nil:
			r.table = parseHeader(text)
			if r.table != nil {
				continue
			}
		case pending != nil && continues(pending.Text, text):
			pending.Text += "\n" + text
			continue
		case pending != nil:
			emit(pending)
		}
		pending = &entry{Line: Line{File: r.name, Number: r.lines, Text: text}, reader: r}
	}

	switch err := scanner.Err(); {
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.Is(err, bufio.ErrTooLong):
		return fmt.Errorf("%s:%d: the line is longer than %d MiB", r.name, r.lines+1, maxLineBytes>>20)
	case err != nil:
		return fmt.Errorf("%s:%d: %w", r.name, r.lines+1, err)
	case pending == nil:
		return fmt.Errorf("%s:%d: the log has no entries", r.name, max(r.lines, 1))
	}
	emit(pending)
	return nil
}

// continues reports whether line belongs to the entry that precedes it.
func continues(entry, line string) bool {
	indented := line[0] == ' ' || line[0] == '\t'
	mayContinue := indented || julHeader.get().MatchString(entry)
	if !mayContinue || len(entry) >= maxJoinedBytes {
		return false
	}
	hasTimestamp := timestampPattern.get().MatchString
	const startBytes = 24 // a timestamp beyond these counts as part of the message
	start := line[:min(len(line), startBytes)]
	return hasTimestamp(entry) && !hasTimestamp(start)
}

// isBinary reports whether a line has a NUL byte, or many control characters or invalid bytes.
func isBinary(line string) bool {
	controls := 0
	for _, c := range line {
		isControl := c < ' ' && !strings.ContainsRune("\t\r\x1b", c)
		if isControl || c == utf8.RuneError {
			controls++
		}
	}
	overFivePercent := controls*20 > len(line)
	manyControls := controls >= 3 && overFivePercent
	return manyControls || strings.Contains(line, "\x00")
}
