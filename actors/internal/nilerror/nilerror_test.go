package nilerror

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"syscall"
	"testing"
)

func forms(err error) []error {
	return []error{err, fmt.Errorf("load: %w", err), errors.Join(io.EOF, err, io.EOF)}
}

func TestReplaceNamesTheFaultyType(t *testing.T) {
	for name, faulty := range map[string]error{
		"*fs.PathError":  (*fs.PathError)(nil),  // Unwrap panics
		"*syscall.Errno": (*syscall.Errno)(nil), // Is panics
	} {
		for _, err := range forms(faulty) {
			if got := Replace(err); errors.Is(got, fs.ErrExist) || !strings.Contains(got.Error(), "type "+name) {
				t.Errorf("Replace(%T) = %v, want a plain error that names %s", err, got, name)
			}
		}
	}
}

type harmlessError struct{}

func (*harmlessError) Error() string { return "harmless" }

func TestReplaceKeepsOtherErrors(t *testing.T) {
	for _, sound := range []error{nil, &fs.PathError{Err: syscall.ENOENT}, (*harmlessError)(nil)} {
		for _, err := range forms(sound) {
			if got := Replace(err); got != err {
				t.Errorf("Replace(%v) = %v", err, got)
			}
		}
	}
}
