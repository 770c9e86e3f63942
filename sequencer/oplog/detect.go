package oplog

import (
	"bufio"
	"bytes"
	"io"

	"github.com/go-json-experiment/json/jsontext"
)

// Detect returns the format of a log, and a reader for the whole log.
//
// The format is [Lines] only if the first line is a complete array and more text follows, so every
// valid [Array] log keeps its meaning. If the first line could be an operation, Detect therefore
// waits for the start of the second. The returned reader reports any read error.
func Detect(r io.Reader) (Format, io.Reader) {
	l := &lookahead{in: bufio.NewReader(r)}
	format := Array
	if l.isLines() {
		format = Lines
	}
	return format, l
}

// A lookahead examines the start of its input, and then reads all of it.
type lookahead struct {
	in   *bufio.Reader
	seen []byte // at most maxEntrySize
	err  error
}

func (l *lookahead) isLines() bool {
	isText := func(c byte) bool { return !isSpace(c) }
	if !l.skipTo(isText) || l.last() != '[' {
		return false
	}
	start := len(l.seen) - 1
	// A log on a single line can be huge, and no operation is empty or begins with another array.
	if !l.skipTo(isText) || l.last() == '[' || l.last() == ']' || bytes.IndexByte(l.seen[start:], '\n') >= 0 {
		return false
	}
	if !l.skipTo(func(c byte) bool { return c == '\n' }) {
		return false
	}
	return jsontext.Value(l.seen[start:]).IsValid(jsonOptions...) && l.skipTo(isText)
}

// skipTo reads up to and including the next byte that matches, and reports whether it found one.
func (l *lookahead) skipTo(matches func(byte) bool) bool {
	for len(l.seen) < maxEntrySize {
		c, err := l.in.ReadByte()
		if err != nil {
			l.err = err
			return false
		}
		l.seen = append(l.seen, c)
		if matches(c) {
			return true
		}
	}
	return false
}

func (l *lookahead) last() byte { return l.seen[len(l.seen)-1] }

// Read implements io.Reader.
func (l *lookahead) Read(p []byte) (int, error) {
	if len(l.seen) > 0 {
		n := copy(p, l.seen)
		l.seen = l.seen[n:]
		return n, nil
	}
	if l.err != nil {
		return 0, l.err
	}
	return l.in.Read(p)
}
