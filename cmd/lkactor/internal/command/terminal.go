package command

import (
	"io"
	"os"

	"golang.org/x/term"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
)

func isTerminal(w io.Writer) bool {
	if out, ok := w.(*output); ok {
		w = out.Writer
	}
	file, ok := w.(*os.File)
	return ok && term.IsTerminal(int(file.Fd()))
}

// jsonOutput wraps stdout for writing JSON. On a terminal it escapes invisible characters, which
// does not change the JSON values.
func jsonOutput(stdout io.Writer) io.Writer {
	if isTerminal(stdout) {
		return escape.NewWriter(stdout)
	}
	return stdout
}
