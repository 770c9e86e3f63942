package oplog

import (
	"bufio"
	"bytes"
	"errors"
	"io"
)

// bufferSize is the size of the input buffer.
const bufferSize = 64 << 10

// errTooLong stops the parser when an entry exceeds the source's limit.
var errTooLong = errors.New("entry too long")

// A source buffers the input of the JSON parser. It retains the text of the current entry, which
// lets the decoder quote the entry and convert offsets to lines and columns.
//
// In [Array] format, the parser pulls its input through Read. In [Lines] format, readLine loads one
// line at a time, and offsets are relative to that line.
type source struct {
	in    *bufio.Reader
	limit int   // the maximum size of an entry
	err   error // the last error from Read

	text         []byte // the retained input
	base         int64  // the offset of text[0]
	line, column int    // the position of text[0]
	mark         int64  // the offset at which the current entry starts, including any separator
}

// Read discards the text before the mark and reads more input.
func (s *source) Read(p []byte) (n int, err error) {
	if s.mark > s.base {
		s.line, s.column = s.position(s.mark)
		s.text = append(s.text[:0], s.from(s.mark)...)
		s.base = s.mark
	}
	if s.full() {
		s.err = errTooLong
		return 0, s.err
	}
	n, s.err = s.in.Read(p[:min(len(p), bufferSize)])
	s.text = append(s.text, p[:n]...)
	return n, s.err
}

// readLine replaces the text with the next line that is not blank. It returns io.EOF if there is
// none.
func (s *source) readLine() error {
	for {
		if bytes.HasSuffix(s.text, []byte("\n")) {
			s.line++
		}
		s.text = s.text[:0]
		err := bufio.ErrBufferFull
		for err == bufio.ErrBufferFull && !s.full() {
			var chunk []byte
			chunk, err = s.in.ReadSlice('\n')
			s.text = append(s.text, chunk...)
		}

		blank := len(trimSpace(s.text)) == 0
		switch {
		case err == bufio.ErrBufferFull:
			return errTooLong
		case !blank && (err == nil || err == io.EOF):
			return nil
		case err != nil:
			return err
		}
	}
}

// hasLine reports whether readLine can return without waiting for input.
func (s *source) hasLine() bool {
	buffered, _ := s.in.Peek(s.in.Buffered())
	return bytes.IndexByte(trimSpace(buffered), '\n') >= 0
}

// full reports whether the text exceeds the limit, allowing one buffer for surrounding white space.
func (s *source) full() bool { return len(s.text) > s.limit+bufferSize }

// from returns the retained text from an offset on.
func (s *source) from(offset int64) []byte { return s.text[offset-s.base:] }

// end returns the offset just past the retained text.
func (s *source) end() int64 { return s.base + int64(len(s.text)) }

// skipSpace returns the offset of the first byte at or after offset that is not white space.
func (s *source) skipSpace(offset int64) int64 {
	return s.end() - int64(len(trimSpace(s.from(offset))))
}

// position returns the line and column of an offset in the retained text.
func (s *source) position(offset int64) (line, column int) {
	before := s.text[:offset-s.base]
	if last := bytes.LastIndexByte(before, '\n'); last >= 0 {
		return s.line + bytes.Count(before, []byte("\n")), len(before) - last
	}
	return s.line, s.column + len(before)
}

// trimSpace removes leading JSON white space.
func trimSpace(text []byte) []byte {
	for len(text) > 0 && isSpace(text[0]) {
		text = text[1:]
	}
	return text
}

func isSpace(c byte) bool {
	switch c {
	case ' ', '\n', '\t', '\r':
		return true
	}
	return false
}
