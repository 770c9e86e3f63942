package filefence

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/leasekeeper/lkactor/lockactor/fence"
	"github.com/leasekeeper/lkactor/lockactor/fence/fencetest"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// newRoot returns an empty directory whose path ends in /root.
func newRoot(t *testing.T) string {
	t.Helper()
	root := filepath.Join(t.TempDir(), "root")
	if err := os.Mkdir(root, 0o777); err != nil {
		t.Fatal(err)
	}
	return root
}

// TestKit runs the conformance tests, with a crash before every disk operation of a write.
func TestKit(t *testing.T) {
	root := newRoot(t)
	fencetest.Run(t, func() fence.Store { return NewStore(root) },
		fencetest.WithDeath(func(step int) fence.Store {
			return Store{&Publisher{root: root, disk: newMortal(step, nil)}}
		}))
}

func publishFile(p *Publisher, token lease.Token, name, content string) error {
	return p.File(context.Background(), "s", token, name, func(f *os.File) error {
		_, err := f.WriteString(content)
		return err
	})
}

// publishTree publishes a directory of two files, one of them nested.
func publishTree(p *Publisher, token lease.Token, name, content string) error {
	return p.Directory(context.Background(), "s", token, name, func(dir string) error {
		if err := os.MkdirAll(filepath.Join(dir, "b", "c"), 0o777); err != nil {
			return err
		}
		return errors.Join(
			os.WriteFile(filepath.Join(dir, "a"), []byte(content), 0o666),
			os.WriteFile(filepath.Join(dir, "b", "c", "d"), []byte(content), 0o666))
	})
}

// content returns the content of a published file, or the common content of the files in a
// published directory. It returns "" if name does not exist.
func content(t *testing.T, root, name string) string {
	t.Helper()
	path := filepath.Join(root, name)
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	if err != nil {
		t.Fatal(err)
	}
	files := []string{path}
	if info.IsDir() {
		files = []string{filepath.Join(path, "a"), filepath.Join(path, "b", "c", "d")}
	}
	var all []string
	for _, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			t.Fatalf("half a directory: %v", err)
		}
		if all = append(all, string(data)); all[0] != string(data) {
			t.Fatalf("a mix of two versions: %q", all)
		}
	}
	return all[0]
}

// kinds lists the two kinds of output.
var kinds = []struct {
	name    string
	publish func(p *Publisher, token lease.Token, name, content string) error
}{
	{"file", publishFile},
	{"directory", publishTree},
}

func TestF1_StalePublishIsRefused(t *testing.T) {
	for _, kind := range kinds {
		for _, name := range []string{"out", "deep/er/out"} {
			root := newRoot(t)
			a, b := New(root), New(root)
			for i, step := range []struct {
				p       *Publisher
				token   lease.Token
				content string
				want    error
				now     string
			}{
				{a, 71, "a1", nil, "a1"},
				{a, 71, "a2", nil, "a2"},
				{b, 72, "b1", nil, "b1"},
				{a, 71, "late", fence.ErrStale, "b1"},
				{b, 72, "b2", nil, "b2"},
				{a, 70, "later", fence.ErrStale, "b2"},
			} {
				if err := kind.publish(step.p, step.token, name, step.content); !errors.Is(err, step.want) {
					t.Errorf("%s %s, step %d: %v", kind.name, name, i, err)
				}
				if got := content(t, root, name); got != step.now {
					t.Errorf("%s %s, step %d: %q, want %q", kind.name, name, i, got, step.now)
				}
			}
			if token, err := a.Accepted(t.Context(), "s"); token != 72 || err != nil {
				t.Errorf("%d %v", token, err)
			}
			nothingLeft(t, root)
		}
	}
}

// The token is checked again at commit, after the output has been written.
func TestF1_OvertakenWhileWriting(t *testing.T) {
	root := newRoot(t)
	a, b := New(root), New(root)
	err := a.File(t.Context(), "s", 71, "out", func(f *os.File) error {
		if err := publishFile(b, 72, "out", "b"); err != nil {
			return err
		}
		_, err := f.WriteString("a")
		return err
	})
	var stale *fence.StaleError
	if want := (fence.StaleError{Scope: "s", Token: 71, Accepted: 72}); !errors.As(err, &stale) || *stale != want {
		t.Errorf("%v", err)
	}
	if got := content(t, root, "out"); got != "b" {
		t.Errorf("%q", got)
	}
	nothingLeft(t, root)
}

// A token that is already stale is rejected before the output is written.
func TestStaleFromTheStart(t *testing.T) {
	p := New(newRoot(t))
	if err := publishFile(p, 72, "out", "b"); err != nil {
		t.Fatal(err)
	}
	err := p.File(t.Context(), "s", 71, "out", func(*os.File) error { t.Error("the callback ran"); return nil })
	if !errors.Is(err, fence.ErrStale) {
		t.Error(err)
	}
}

// nothingLeft checks that no stages or temporary files remain.
func nothingLeft(t *testing.T, root string) {
	t.Helper()
	temporary := []string{stagePrefix, linkPrefix, tokenPrefix}
	err := filepath.WalkDir(filepath.Join(root, hidden), func(path string, d fs.DirEntry, err error) error {
		if prefix, _, ok := strings.Cut(d.Name(), "-"); ok && slices.Contains(temporary, prefix+"-") {
			t.Errorf("%s is left over", short(path))
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

// A directory that was not published is never replaced.
func TestForeignDirectoryStays(t *testing.T) {
	root := newRoot(t)
	if err := os.MkdirAll(filepath.Join(root, "out", "theirs"), 0o777); err != nil {
		t.Fatal(err)
	}
	if err := publishTree(New(root), 71, "out", "a"); !errors.Is(err, errNotOurs) {
		t.Error(err)
	}
	if _, err := os.Stat(filepath.Join(root, "out", "theirs")); err != nil {
		t.Error(err)
	}
}

// A directory can replace a file, and vice versa.
func TestKindsChange(t *testing.T) {
	root := newRoot(t)
	p := New(root)
	for i, kind := range []int{0, 1, 0, 1} {
		if err := kinds[kind].publish(p, 71, "out", fmt.Sprint(i)); err != nil {
			t.Errorf("step %d: %v", i, err)
		}
		if got := content(t, root, "out"); got != fmt.Sprint(i) {
			t.Errorf("step %d: %q", i, got)
		}
	}
}

// An error or panic in the callback reaches the caller and changes nothing.
func TestOutputFails(t *testing.T) {
	root, mine := newRoot(t), errors.New("mine")
	p := New(root)
	if err := publishFile(p, 71, "out", "old"); err != nil {
		t.Fatal(err)
	}
	err := p.File(t.Context(), "s", 72, "out", func(f *os.File) error { f.WriteString("half"); return mine })
	if !errors.Is(err, mine) {
		t.Error(err)
	}
	err = p.Directory(t.Context(), "s", 72, "out", func(string) error { return mine })
	if !errors.Is(err, mine) {
		t.Error(err)
	}
	func() {
		defer func() {
			if recover() != "mine" {
				t.Error("the panic did not get through")
			}
		}()
		_ = p.File(t.Context(), "s", 72, "out", func(*os.File) error { panic("mine") })
	}()
	if got := content(t, root, "out"); got != "old" {
		t.Errorf("%q", got)
	}
	if token, err := p.Accepted(t.Context(), "s"); token != 71 || err != nil {
		t.Errorf("%d %v", token, err)
	}
	nothingLeft(t, root)
}

// Cancellation takes effect while writing and while waiting for the scope's lock.
func TestContextEnds(t *testing.T) {
	root := newRoot(t)
	p := New(root)
	ctx, cancel := context.WithCancel(t.Context())
	err := p.File(ctx, "s", 71, "out", func(*os.File) error { cancel(); return nil })
	if !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	l, err := lock(t.Context(), filepath.Join(p.scopeDir("s"), "lock"))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	ctx, cancel = context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- p.File(ctx, "s", 71, "out", func(*os.File) error { return nil }) }()
	cancel()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	if got := content(t, root, "out"); got != "" {
		t.Errorf("%q", got)
	}
}

func TestFrozenLockHolderCausesConflict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(newRoot(t))
		check(t, publishTree(p, 71, "out", "old"))
		frozen, err := lock(t.Context(), filepath.Join(p.scopeDir("s"), "lock"))
		check(t, err)
		defer frozen.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 2*lockTimeout)
		defer cancel()
		err = p.Directory(ctx, "s", 72, "out", func(string) error { return nil })
		if !errors.Is(err, fence.ErrConflict) || !strings.Contains(err.Error(), frozen.Name()) {
			t.Errorf("got %v, want ErrConflict with the path of the lock file", err)
		}
	})
}

// watchedDisk calls onRemove before it removes a tree.
type watchedDisk struct {
	stubborn
	onRemove func(path string)
}

func (d watchedDisk) removeAll(path string) error {
	d.onRemove(path)
	return d.stubborn.removeAll(path)
}

// Removing a dead job's stage or a failed version can take long, and must not block a successor.
func TestTreesAreRemovedWithoutLock(t *testing.T) {
	p := New(newRoot(t))
	mustMkdir(t, filepath.Join(p.scopeDir("s"), stagePrefix+newID()))
	p.disk = watchedDisk{stubborn{target: filepath.Join(p.root, "out")}, func(path string) {
		l, ok, err := tryLock(filepath.Join(p.scopeDir("s"), "lock"))
		if !ok {
			t.Errorf("%s is removed under the scope's lock (%v)", short(path), err)
		}
		l.Close()
	}}
	if err := publishTree(p, 71, "out", "new"); !errors.Is(err, errDead) {
		t.Errorf("got %v, want a failed rename", err)
	}
	nothingLeft(t, p.root)
}

// Names outside the root or inside the hidden directory are invalid.
func TestNames(t *testing.T) {
	p := New(newRoot(t))
	for _, name := range []string{"", ".", "..", "../out", "/out", "a/../../out", "a//b", "a/", "./a", hidden, hidden + "/x", "b/.fence", "b/.Fence/x"} {
		if err := publishFile(p, 71, name, "x"); !errors.Is(err, fence.ErrInvalid) {
			t.Errorf("%q: %v", name, err)
		}
	}
	for _, name := range []string{"a b", "...", ".hidden", "b/.fences", "fence", "-rf", "\u00e9", "$HOME", "a\nb"} {
		if err := publishFile(p, 71, name, "x"); err != nil {
			t.Errorf("%q: %v", name, err)
		}
	}
}

// A corrupt token file is not mistaken for a missing one.
func TestCorruptTokenFile(t *testing.T) {
	root := newRoot(t)
	p := New(root)
	if err := publishFile(p, 71, "out", "a"); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(p.scopeDir("s"), "token")
	for _, bad := range []string{"", "{}", "7", `{"scope":"t","token":1}`, `{"scope":"s","token":0}`, `{"scope":"s"`} {
		if err := os.WriteFile(path, []byte(bad), 0o666); err != nil {
			t.Fatal(err)
		}
		if err := publishFile(p, 99, "out", "b"); err == nil || errors.Is(err, fence.ErrStale) {
			t.Errorf("%q: %v", bad, err)
		}
		if _, err := p.Accepted(t.Context(), "s"); err == nil {
			t.Errorf("%q: Accepted", bad)
		}
	}
	if got := content(t, root, "out"); got != "a" {
		t.Errorf("%q", got)
	}
}
