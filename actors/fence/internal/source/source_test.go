package source_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unsafe"

	"github.com/leasekeeper/lkactor/actors/fence/internal/source"
)

func newSource(t *testing.T) (*source.Source, string) {
	path := filepath.Join(t.TempDir(), "data")
	if err := os.WriteFile(path, []byte("rows"), 0o666); err != nil {
		t.Fatal(err)
	}
	src, err := source.New(path)
	if err != nil {
		t.Fatal(err)
	}
	return src, path
}

func TestCopyDetectsModifiedFile(t *testing.T) {
	src, path := newSource(t)
	err := src.Copy(t.Context(), func(context.Context, string, fs.FileMode, *io.SectionReader) error {
		return os.Truncate(path, 1)
	})
	if !strings.Contains(fmt.Sprint(err), "changed while") {
		t.Errorf("got %v, want an error about the change", err)
	}
}

func TestCopyStopsWhenCanceled(t *testing.T) {
	src, _ := newSource(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for _, when := range []string{"during", "before"} {
		err := src.Copy(ctx, func(_ context.Context, _ string, _ fs.FileMode, data *io.SectionReader) error {
			cancel()
			_, err := io.ReadAll(data)
			return err
		})
		if read, _ := src.Progress(); !errors.Is(err, context.Canceled) || read != 0 {
			t.Errorf("canceled %s the copy: got %v after %d bytes", when, err, read)
		}
	}
}

func TestEmptyPathIsNotTheWorkingDirectory(t *testing.T) {
	_, path := newSource(t)
	t.Chdir(filepath.Dir(path))
	if _, err := source.New(""); !strings.Contains(fmt.Sprint(err), "path is empty") {
		t.Errorf(`New("") returned %v, want an error about the empty path`, err)
	}
	if _, err := source.New("."); err != nil {
		t.Errorf(`New(".") returned %v, want no error`, err)
	}
}

func TestSourceSkipsEmptyDirectories(t *testing.T) {
	dir := t.TempDir()
	mkdirErr := os.MkdirAll(filepath.Join(dir, "a", "empty"), 0o777)
	writeErr := os.WriteFile(filepath.Join(dir, "a", "data"), []byte("rows"), 0o666)
	if err := errors.Join(mkdirErr, writeErr); err != nil {
		t.Fatal(err)
	}
	src, err := source.New(dir)
	if err != nil {
		t.Fatal(err)
	}
	err = src.Copy(t.Context(), func(_ context.Context, name string, _ fs.FileMode, data *io.SectionReader) error {
		if name != "a/data" {
			return fmt.Errorf("unexpected file %q", name)
		}
		_, err := io.ReadAll(data)
		return err
	})
	read, total := src.Progress()
	if read != 4 || total != 4 || err != nil {
		t.Errorf("Copy read %d of %d bytes and returned %v, want 4 of 4", read, total, err)
	}
}

// The web framework Fiber overwrites the strings of a request once its handler has returned.
func TestNewCopiesBorrowedPath(t *testing.T) {
	_, path := newSource(t)
	buffer := []byte(path)
	src, err := source.New(unsafe.String(&buffer[0], len(buffer)))
	if err != nil {
		t.Fatal(err)
	}
	clear(buffer)
	if got := src.FileName(); got != "data" {
		t.Errorf("got the name %q, want %q", got, "data")
	}
}
