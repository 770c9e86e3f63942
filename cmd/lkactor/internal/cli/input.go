package cli

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"

	"github.com/leasekeeper/lkactor/sequencer/history"
)

// stdinName is the file name that means standard input.
const stdinName = "-"

// An Input is an open log file, or standard input.
type Input struct {
	Name   string // for messages
	reader *bufio.Reader
	source io.Closer
}

// An inputError reports a failure to read an input, as opposed to invalid content.
type inputError struct {
	name string
	err  error
}

func (e *inputError) Error() string { return fmt.Sprintf("cannot read %s: %v", e.name, e.err) }

func (e *inputError) Unwrap() error { return e.err }

// OpenInput opens the named file, which may be compressed with zstd or gzip. Canceling ctx
// interrupts a read from stdin.
func OpenInput(ctx context.Context, name string, stdin io.Reader) (*Input, error) {
	if name == stdinName {
		pr, pw := io.Pipe()
		go func() {
			_, err := io.Copy(pw, stdin)
			pw.CloseWithError(err)
		}()
		context.AfterFunc(ctx, func() { pw.CloseWithError(ctx.Err()) })
		return newInput("stdin", pr)
	}
	file, err := os.Open(name)
	if err != nil {
		return nil, &inputError{name, unwrapPathError(err)}
	}
	return newInput(name, file)
}

func newInput(name string, r io.ReadCloser) (*Input, error) {
	in := &Input{Name: name, source: r}
	content, err := history.Decompress(bufio.NewReader(r))
	if err != nil {
		in.Close()
		return nil, &inputError{name, err}
	}
	in.reader = bufio.NewReader(content)
	return in, nil
}

// IsHistory reports whether the input is a history file rather than a plain log. It reads further
// only if the first byte could begin a history header, so that it does not block an interactive
// replay.
func (in *Input) IsHistory() bool {
	if first, _ := in.reader.Peek(1); string(first) != "{" {
		return false
	}
	prefix, _ := in.reader.Peek(len(`{ "lkactor" :`))
	return history.Detect(prefix)
}

// Read implements io.Reader. It wraps errors other than io.EOF in an inputError.
func (in *Input) Read(p []byte) (int, error) {
	n, err := in.reader.Read(p)
	if err != nil && err != io.EOF {
		err = &inputError{in.Name, unwrapPathError(err)}
	}
	return n, err
}

// Close closes the file, and interrupts a concurrent Read. It leaves standard input open, and may
// be called more than once.
func (in *Input) Close() { in.source.Close() }

// unwrapPathError strips the operation and the path from a file error.
func unwrapPathError(err error) error {
	if path, ok := err.(*os.PathError); ok {
		return path.Err
	}
	return err
}
