//go:build unix

package run

import (
	"bytes"
	"io"
	"time"
)

// noticeTimeout is how long run waits for a message to be written.
const noticeTimeout = 100 * time.Millisecond

// A noticeWriter writes to stderr with a timeout, so that run can keep its session alive while
// stderr is blocked, for example by Ctrl-S. A write that exceeds noticeTimeout continues in the
// background, and later ones are dropped until it has finished. Errors are ignored.
type noticeWriter struct {
	out     io.Writer
	writing chan struct{} // full during a write
}

func newNoticeWriter(out io.Writer) noticeWriter {
	return noticeWriter{out: out, writing: make(chan struct{}, 1)}
}

func (w noticeWriter) Write(text []byte) (int, error) {
	select {
	case w.writing <- struct{}{}:
	default:
		return len(text), nil
	}

	text = bytes.Clone(text) // the write may outlast this call
	done := make(chan struct{})
	go func() {
		_, _ = w.out.Write(text)
		<-w.writing
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(noticeTimeout):
	}
	return len(text), nil
}
