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
	complete := len(w.pending)
	for back := 1; back < utf8.UTFMax && back <= len(w.pending); back++ {
		if at := len(w.pending) - back; utf8.RuneStart(w.pending[at]) {
			if !utf8.FullRune(w.pending[at:]) {
				complete = at
			}
			break
		}
	}
	w.buf = JSON(w.buf[:0], w.pending[:complete])
	w.pending = append(w.pending[:0], w.pending[complete:]...)
	if _, err := w.out.Write(w.buf); err != nil {
		return 0, err
	}
	return len(text), nil
}
