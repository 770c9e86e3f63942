package incident

import (
	"fmt"
	"io"
)

// A progress shows on a terminal which file of a history is being read.
type progress struct {
	terminal io.Writer
	visible  bool
}

func (p *progress) show(file, files int) {
	fmt.Fprintf(p.terminal, "\r\x1b[Kreading file %d of %d", file, files)
	p.visible = true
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
