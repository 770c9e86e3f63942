//go:build unix

package usertext

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestReadFileLimitsTheSize(t *testing.T) {
	path := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(path, make([]byte, 16<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	if data, err := ReadFile(path); len(data) != 16<<20 || err != nil {
		t.Fatalf("at the limit, got %d bytes and %v", len(data), err)
	}
	if err := os.Truncate(path, 16<<20+1); err != nil {
		t.Fatal(err)
	}
	// The finite file comes first, so that a missing limit fails the test before it fills the memory.
	for _, path := range []string{path, "/dev/zero"} {
		if _, err := ReadFile(path); err == nil || !strings.HasPrefix(err.Error(), path+" is larger than 16 MiB") {
			t.Fatalf("%s: got %v", path, err)
		}
	}
}

func TestReadFileReadsAPipe(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	want := strings.Repeat("more than a pipe holds\n", 10_000)
	go func() {
		defer w.Close()
		_, _ = w.WriteString(want)
	}()
	if data, err := ReadFile(fmt.Sprint("/dev/fd/", r.Fd())); string(data) != want || err != nil {
		t.Errorf("got %d bytes and %v, want %d bytes", len(data), err, len(want))
	}
}
