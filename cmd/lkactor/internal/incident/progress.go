package incident

import (
	"fmt"
	"io"

	"github.com/dustin/go-humanize"
)

// A progress shows on a terminal which file of a history is being read.
type progress struct {
	terminal io.Writer
	file     string // empty until show is called
	visible  bool
}

func (p *progress) show(file, files int) {
	p.file = fmt.Sprintf("reading file %d of %d", file, files)
	fmt.Fprint(p.terminal, "\r\x1b[K", p.file)
	p.visible = true
}

// showDownload adds the bytes that have been received of the current file, if show has named one.
func (p *progress) showDownload(bytes int) {
	if p.visible {
		fmt.Fprintf(p.terminal, "\r\x1b[K%s, %s received", p.file, humanize.IBytes(uint64(bytes)))
	}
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
