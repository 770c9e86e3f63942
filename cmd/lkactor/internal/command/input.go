package command

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"

	"github.com/leasekeeper/lkactor/sequencer/history"
)

// stdinName is the FILE that stands for standard input.
const stdinName = "-"

// input is a log that is being read.
type input struct {
	name string // for messages
	from *bufio.Reader
	file *os.File // to be closed; nil for standard input
}

// An inputError reports a failure to read an input, as opposed to invalid content.
type inputError struct {
	name string
	err  error
}

func (e *inputError) Error() string { return fmt.Sprintf("cannot read %s: %v", e.name, e.err) }

func (e *inputError) Unwrap() error { return e.err }

// openInput opens the log of a FILE argument. Canceling ctx interrupts a read from stdin.
func openInput(ctx context.Context, name string, stdin io.Reader) (*input, error) {
	if name == stdinName {
		from, to := io.Pipe()
		go func() {
			_, err := io.Copy(to, stdin)
			to.CloseWithError(err)
		}()
		context.AfterFunc(ctx, func() { to.CloseWithError(ctx.Err()) })
		return &input{name: "stdin", from: bufio.NewReader(from)}, nil
	}
	file, err := os.Open(name)
	if err != nil {
		return nil, &inputError{name, cause(err)}
	}
	return &input{name: name, from: bufio.NewReader(file), file: file}, nil
}

// isHistory reports whether the input is a history file. It waits for more than one byte only if
// that byte could begin a header, so that an interactive replay responds at once.
func (in *input) isHistory() bool {
	if first, _ := in.from.Peek(1); string(first) != "{" {
		return false
	}
	prefix, _ := in.from.Peek(len(`{ "lkactor" :`))
	return history.Detect(prefix)
}

// Read implements io.Reader and marks its errors as those of the input.
func (in *input) Read(p []byte) (int, error) {
	n, err := in.from.Read(p)
	if err != nil && err != io.EOF {
		err = &inputError{in.name, cause(err)}
	}
	return n, err
}

func (in *input) close() {
	if in.file != nil {
		in.file.Close()
	}
}

// cause strips the operation and the path from a file error.
func cause(err error) error {
	if path, ok := err.(*os.PathError); ok {
		return path.Err
	}
	return err
}
