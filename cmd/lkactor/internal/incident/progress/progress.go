// Package progress shows on a terminal how far a command has read a log or a history.
package progress

import (
	"fmt"
	"io"
	"os"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
)

// delay is how long a command runs without printing before it shows its progress.
const delay = time.Second

// A Line is a status line that is overwritten in place. It is not safe for concurrent use.
type Line struct {
	stderr     io.Writer
	isTerminal bool
	next       time.Time // when it may be shown or updated
	visible    bool
}

// New returns a line that is never due unless stderr is a terminal. The caller must call Clear
// before it prints anything else there.
func New(stderr io.Writer) *Line {
	return &Line{stderr: stderr, isTerminal: cli.IsTerminal(stderr), next: time.Now().Add(delay)}
}

// IsDue reports whether it is time to call ShowLog or ShowHistory.
func (l *Line) IsDue() bool { return l.isTerminal && time.Until(l.next) <= 0 }

// ShowLog shows how many operations of a plain log have run, and what fraction of the log has been
// read. The fraction is 0 if it is unknown.
func (l *Line) ShowLog(operations int64, fraction float64) {
	l.show("reading the log, at operation "+humanize.Comma(operations), fraction)
}

// ShowHistory shows the time that a search has reached. The fraction is 0 if it is unknown.
func (l *Line) ShowHistory(position time.Time, fraction float64) {
	l.show("searching the history, at "+position.Format(time.DateTime), fraction)
}

func (l *Line) show(text string, fraction float64) {
	// A short log of long repeats has been read completely long before it has run.
	if fraction > 0 && fraction < 1 {
		text += fmt.Sprintf(" (%.0f%%)", 100*fraction)
	}
	fmt.Fprint(l.stderr, "\r\x1b[K", text)
	l.visible = true
	l.next = time.Now().Add(delay / 4)
}

// Clear erases the line if it is visible.
func (l *Line) Clear() {
	if l.visible {
		fmt.Fprint(l.stderr, "\r\x1b[K")
		l.visible = false
	}
}

// Yield wraps stdout so that the line stays hidden while output is written to a terminal, or to a
// pipe that may lead to the terminal.
func (l *Line) Yield(stdout io.Writer) io.Writer {
	if !cli.IsTerminal(stdout) && !isPipe(stdout) {
		return stdout
	}
	return hidingWriter{stdout, l}
}

func isPipe(w io.Writer) bool {
	if out, ok := w.(*cli.Output); ok {
		w = out.Writer
	}
	file, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := file.Stat()
	return err == nil && info.Mode()&os.ModeNamedPipe != 0
}

type hidingWriter struct {
	io.Writer
	line *Line
}

func (w hidingWriter) Write(data []byte) (int, error) {
	w.line.Clear()
	w.line.next = time.Now().Add(delay)
	return w.Writer.Write(data)
}
