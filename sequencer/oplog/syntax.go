package oplog

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/go-json-experiment/json/jsontext"
)

// maxDepth is jsontext's limit on nesting. The brackets around an [Array] log count as one level.
const maxDepth = 10_000

// A SyntaxError reports the position at which the input stops being a readable log.
type SyntaxError struct {
	Line   int // starting at 1
	Column int // in bytes, starting at 1
	// AfterArray is set if text follows a complete [Array] log, which suggests that the format is
	// really [Lines].
	AfterArray bool

	name, want, found string
}

// Error returns a message of the form "name:line:column: expected ..., found ...".
func (e *SyntaxError) Error() string {
	return fmt.Sprintf("%s:%d:%d: expected %s, found %s", e.name, e.Line, e.Column, e.want, e.found)
}

// explain converts an error from the parser or the source to one that the Decoder returns.
func (d *Decoder) explain(err error) error {
	if errors.Is(err, errTooLong) {
		return d.errorAt(d.entryStart(), fmt.Sprintf("an operation of at most %d bytes", d.src.limit), "a longer one")
	}
	if d.src.err != nil && errors.Is(err, d.src.err) {
		return d.src.err // without the parser's wrapping
	}
	syntax, ok := errors.AsType[*jsontext.SyntacticError](err)
	if !ok {
		return err
	}
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return d.truncated()
	}

	// jsontext exports few errors, so this relies on its messages. The tests cover each case.
	at, message := syntax.ByteOffset, syntax.Err.Error()
	_, want, hasWant := strings.Cut(strings.TrimSuffix(message, ")"), "(expecting ")
	switch {
	case strings.Contains(message, "max depth"):
		return d.errorAt(at, fmt.Sprintf("at most %d levels of nesting", maxDepth), "one level more")
	case strings.Contains(message, "escape sequence"):
		want = "a valid escape sequence"
	case strings.Contains(message, "control character"):
		want = "a string without control characters"
	case errors.Is(err, jsontext.ErrNonStringName):
		want = "a string as the key"
	case d.isTrailingComma(at):
		at, want = d.src.skipSpace(at+1), "a JSON value after ','"
	case !hasWant:
		want = "a JSON value"
	}
	return d.unexpected(at, want)
}

// isTrailingComma reports whether the parser stopped at a comma that follows the last element of an
// array or object.
func (d *Decoder) isTrailingComma(at int64) bool {
	_, length := d.json.StackIndex(d.json.StackDepth())
	rest, isComma := bytes.CutPrefix(d.src.from(at), []byte(","))
	return isComma && length > 0 && at == d.src.skipSpace(d.json.InputOffset()) &&
		bytes.IndexAny(trimSpace(rest), "]}") == 0
}

// truncated returns the error for an input or line that ends too early.
func (d *Decoder) truncated() error {
	const want = "the rest of the operation"
	switch {
	case d.format == Lines && bytes.HasSuffix(d.src.text, []byte("\n")):
		return d.errorAt(int64(len(bytes.TrimRight(d.src.text, "\r\n"))), want, "the end of the line")
	case d.entryStart() == d.src.end():
		return d.unexpected(d.src.end(), "more operations or ']'")
	}
	return d.unexpected(d.src.end(), want)
}

// unexpected returns the error for an unexpected byte, or the end of the input, at an offset.
func (d *Decoder) unexpected(at int64, want string) *SyntaxError {
	e, rest := d.errorAt(at, want, ""), d.src.from(at)
	// Only one byte is examined, because the rest of a character may not have arrived yet.
	switch atStart := e.Line == 1 && e.Column == 1; {
	case len(rest) == 0:
		e.found = "the end of the input"
	case rest[0] < utf8.RuneSelf:
		e.found = strconv.QuoteRune(rune(rest[0]))
	case atStart && rest[0] == 0xef:
		e.found = "a byte order mark; save the file without one"
	case atStart && rest[0] >= 0xfe:
		e.found = "a UTF-16 byte order mark; save the file as UTF-8"
	default:
		e.found = fmt.Sprintf("byte %#x", rest[0])
	}
	return e
}

func (d *Decoder) errorAt(at int64, want, found string) *SyntaxError {
	line, column := d.src.position(at)
	return &SyntaxError{Line: line, Column: column, name: d.name, want: want, found: found}
}
