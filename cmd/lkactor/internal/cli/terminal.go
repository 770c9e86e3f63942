package cli

import (
	"io"
	"os"

	"golang.org/x/term"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
)

// IsTerminal reports whether a reader or writer is a terminal, or an Output that wraps one.
func IsTerminal(stream any) bool {
	if out, ok := stream.(*Output); ok {
		stream = out.Writer
	}
	file, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(file.Fd()))
}

// JSONOutput wraps stdout for writing JSON. On a terminal it escapes invisible characters, which
// does not change the JSON values.
func JSONOutput(stdout io.Writer) io.Writer {
	if IsTerminal(stdout) {
		return escape.NewWriter(stdout)
	}
	return stdout
}

// An Output wraps standard output and records the first write error, so that it is not lost if the
// command ignores it.
type Output struct {
	io.Writer
	Failed error
}

func (o *Output) Write(text []byte) (int, error) {
	n, err := o.Writer.Write(text)
	if o.Failed == nil {
		o.Failed = err
	}
	return n, err
}
