package incident

import (
	"fmt"
	"io"
	"time"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/trace"
)

// progressDelay is how long a search runs before it shows its progress.
const progressDelay = time.Second

// A progress shows on a terminal how far a search of a history has come.
type progress struct {
	terminal io.Writer
	next     time.Time // when it may be shown or updated
	visible  bool
}

// isDue reports whether it is time to call show.
func (p *progress) isDue() bool { return !time.Now().Before(p.next) }

// show shows a position within a period. The period's ends may be unset.
func (p *progress) show(position, from, to trace.Time) {
	text := "searching the history, at " + position.Wall.Format(time.DateTime)
	if from.Valid && to.Valid && to.Wall.After(from.Wall) {
		share := float64(position.Wall.Sub(from.Wall)) / float64(to.Wall.Sub(from.Wall))
		text += fmt.Sprintf(" (%.0f%%)", 100*min(max(share, 0), 1))
	}
	fmt.Fprint(p.terminal, "\r\x1b[K", text)
	p.visible = true
	p.next = time.Now().Add(progressDelay / 4)
}

func (p *progress) clear() {
	if p.visible {
		fmt.Fprint(p.terminal, "\r\x1b[K")
		p.visible = false
	}
}

// A clearingWriter clears the progress before it writes to what may be the same terminal.
type clearingWriter struct {
	io.Writer
	progress *progress
}

func (w clearingWriter) Write(data []byte) (int, error) {
	w.progress.clear()
	return w.Writer.Write(data)
}
