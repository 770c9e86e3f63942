package filefence

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors/fence"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("got error %v, want %v", got, want)
	}
}

func wantMessage(t *testing.T, got error, want string) {
	t.Helper()
	if got == nil || !strings.Contains(got.Error(), want) {
		t.Errorf("got error %v, want it to contain %q", got, want)
	}
}

// newRoot returns an empty directory whose path ends in /root.
func newRoot(t *testing.T) string {
	root := filepath.Join(t.TempDir(), "root")
	check(t, os.Mkdir(root, 0o777))
	return root
}

func newPublisher(t *testing.T) *Publisher { return openPublisher(newRoot(t)) }

func openPublisher(root string) *Publisher {
	p := New(root)
	p.disk = unsyncedDisk{}
	return p
}

// A kind is a way of publishing content in the scope "s".
type kind struct {
	name    string
	publish func(p *Publisher, token fence.Token, name, content string) error
}

var kinds = []kind{{"file", publishFile}, {"directory", publishTree}}

func forEachKind(t *testing.T, test func(*testing.T, kind)) {
	for _, k := range kinds {
		t.Run(k.name, func(t *testing.T) { test(t, k) })
	}
}

func publishFile(p *Publisher, token fence.Token, name, content string) error {
	return p.File(context.Background(), "s", token, name, writeString(content))
}

func writeString(content string) func(*os.File) error {
	return func(f *os.File) error {
		_, err := f.WriteString(content)
		return err
	}
}

// publishTree publishes a directory with the same content in the files a and b/c/d.
func publishTree(p *Publisher, token fence.Token, name, content string) error {
	return p.Directory(context.Background(), "s", token, name, func(dir string) error {
		mkdirErr := os.MkdirAll(filepath.Join(dir, "b", "c"), 0o777)
		topErr := os.WriteFile(filepath.Join(dir, "a"), []byte(content), 0o666)
		nestedErr := os.WriteFile(filepath.Join(dir, "b", "c", "d"), []byte(content), 0o666)
		return errors.Join(mkdirErr, topErr, nestedErr)
	})
}

// content returns what publishFile or publishTree has published as name, or "" if it does not
// exist.
func content(t *testing.T, root, name string) string {
	t.Helper()
	read := func(file string) string {
		data, err := os.ReadFile(filepath.Join(root, name, file))
		check(t, err)
		return string(data)
	}
	info, err := os.Stat(filepath.Join(root, name))
	if errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	check(t, err)
	if !info.IsDir() {
		return read("")
	}
	a := read("a")
	d := read("b/c/d")
	if a != d {
		t.Fatalf("%s is a mix of %q and %q", name, a, d)
	}
	return a
}

// wantState checks the content of name and the highest accepted token.
func wantState(t *testing.T, p *Publisher, name, want string, token fence.Token) {
	t.Helper()
	if got := content(t, p.root, name); got != want {
		t.Errorf("%s contains %q, want %q", name, got, want)
	}
	if got, err := (fileStore{p}).Accepted(t.Context(), "s"); got != token || err != nil {
		t.Errorf("Accepted = %d, %v; want %d", got, err, token)
	}
}

func wantNoTemporaryFiles(t *testing.T, p *Publisher) {
	t.Helper()
	err := filepath.WalkDir(filepath.Join(p.root, hiddenDir), func(path string, _ fs.DirEntry, err error) error {
		for _, prefix := range []string{stagePrefix, linkPrefix, tokenPrefix} {
			if strings.HasPrefix(filepath.Base(path), prefix) {
				t.Errorf("%s was not removed", path)
			}
		}
		return err
	})
	check(t, err)
}
