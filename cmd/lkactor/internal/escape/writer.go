package escape

import (
	"io"
	"unicode/utf8"
)

// A Writer applies [JSON] to a stream. Writes may split a character, but the stream must not end in
// the middle of one.
type Writer struct {
	out     io.Writer
	pending []byte // an incomplete character from the previous write
	buf     []byte
}

// NewWriter returns a Writer that writes to out.
func NewWriter(out io.Writer) *Writer { return &Writer{out: out} }

// Write implements [io.Writer].
func (w *Writer) Write(text []byte) (int, error) {
	w.pending = append(w.pending, text...)
	complete := completeLength(w.pending)
	w.buf = JSON(w.buf[:0], w.pending[:complete])
	w.pending = append(w.pending[:0], w.pending[complete:]...)
	if _, err := w.out.Write(w.buf); err != nil {
		return 0, err
	}
	return len(text), nil
}

// completeLength returns the length of text without an incomplete character at its end.
func completeLength(text []byte) int {
	// An incomplete character is shorter than UTFMax, so it starts within the last few bytes.
	earliest := max(0, len(text)-(utf8.UTFMax-1))
	for at := len(text) - 1; at >= earliest; at-- {
		if !utf8.RuneStart(text[at]) {
			continue
		}
		if utf8.FullRune(text[at:]) {
			return len(text)
		}
		return at
	}
	return len(text)
}
