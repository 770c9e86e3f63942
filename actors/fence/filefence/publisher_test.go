package filefence

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/leasekeeper/lkactor/actors/fence"
)

func TestF1_StaleTokenIsRejected(t *testing.T) {
	forEachKind(t, func(t *testing.T, k kind) {
		a := newPublisher(t)
		b := openPublisher(a.root)
		for _, step := range []struct {
			p       *Publisher
			token   fence.Token
			content string
			err     error
			want    string
		}{
			{a, 71, "a1", nil, "a1"},
			{a, 71, "a2", nil, "a2"},
			{b, 72, "b1", nil, "b1"},
			{a, 71, "a3", fence.ErrStaleToken, "b1"},
			{b, 72, "b2", nil, "b2"},
		} {
			wantError(t, k.publish(step.p, step.token, "deep/er/out", step.content), step.err)
			if got := content(t, a.root, "deep/er/out"); got != step.want {
				t.Errorf("after publishing %q: got %q, want %q", step.content, got, step.want)
			}
		}
		wantError(t, k.publish(a, 71, "other", "a4"), fence.ErrStaleToken) // names in a scope share the token
		wantNoTemporaryFiles(t, a)
	})
}

func TestF1_TokenIsCheckedAgainAtCommit(t *testing.T) {
	p := newPublisher(t)
	err := p.File(t.Context(), "s", 71, "out", func(*os.File) error {
		return publishFile(p, 72, "out", "new")
	})
	wantError(t, err, fence.ErrStaleToken)
	wantState(t, p, "out", "new", 72)
	wantNoTemporaryFiles(t, p)
}

func TestStaleTokenSkipsCallback(t *testing.T) {
	p := newPublisher(t)
	check(t, publishFile(p, 72, "out", "new"))
	err := p.File(t.Context(), "s", 71, "out", func(*os.File) error {
		return errors.New("the callback ran")
	})
	wantError(t, err, fence.ErrStaleToken)
}

func TestFilesAndDirectoriesReplaceEachOther(t *testing.T) {
	p := newPublisher(t)
	for i := range 4 {
		err := kinds[i%2].publish(p, 71, "out", fmt.Sprint(i))
		check(t, err)
		wantState(t, p, "out", fmt.Sprint(i), 71)
	}
}

func TestFailedCallbackChangesNothing(t *testing.T) {
	p := newPublisher(t)
	check(t, publishFile(p, 71, "out", "old"))
	err := p.Directory(t.Context(), "s", 72, "out", func(string) error { return errInjected })
	wantError(t, err, errInjected)
	err = p.File(t.Context(), "s", 72, "out", func(f *os.File) error {
		return errors.Join(writeString("partial")(f), errInjected)
	})
	wantError(t, err, errInjected)

	defer func() {
		if r := recover(); r != "bug" {
			t.Errorf("recovered %v, want the callback's panic", r)
		}
		wantState(t, p, "out", "old", 71)
		wantNoTemporaryFiles(t, p)
	}()
	_ = p.File(t.Context(), "s", 72, "out", func(*os.File) error { panic("bug") })
}

func TestFailedRenameKeepsOldOutputAndNewToken(t *testing.T) {
	forEachKind(t, func(t *testing.T, k kind) {
		p := newPublisher(t)
		check(t, k.publish(p, 71, "out", "old"))
		p.disk = failOn("rename", filepath.Join(p.root, "out"))
		err := k.publish(p, 72, "out", "new")
		if !errors.Is(err, errInjected) || errors.Is(err, fence.ErrOutcomeUnknown) {
			t.Errorf("got %v, want a definite failure", err)
		}
		wantState(t, p, "out", "old", 72)
		wantNoTemporaryFiles(t, p)
		pattern := filepath.Join(versionsDir(p.scopeDir("s"), "out"), "72-*")
		if versions, _ := filepath.Glob(pattern); len(versions) > 0 {
			t.Errorf("the failed version %q was not removed", versions)
		}

		p.disk = unsyncedDisk{}
		check(t, k.publish(p, 72, "out", "new"))
		wantState(t, p, "out", "new", 72)
	})
}

func TestFailedFinalSyncHasUnknownOutcome(t *testing.T) {
	forEachKind(t, func(t *testing.T, k kind) {
		p := newPublisher(t)
		check(t, k.publish(p, 71, "out", "old"))
		p.disk = failOn("sync", p.root)
		wantError(t, k.publish(p, 72, "out", "new"), fence.ErrOutcomeUnknown)
		wantState(t, p, "out", "new", 72)
	})
}

func TestCancellationDuringCallback(t *testing.T) {
	p := newPublisher(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err := p.File(ctx, "s", 71, "out", func(*os.File) error {
		cancel()
		return nil
	})
	wantError(t, err, context.Canceled)
	wantState(t, p, "out", "", 0)
}

func TestFrozenLockHolderBlocksSuccessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPublisher(t)
		check(t, publishFile(p, 71, "out", "old"))
		lockPath := filepath.Join(p.scopeDir("s"), "lock")
		frozen, err := lock(t.Context(), lockPath)
		check(t, err)
		defer frozen.Close()

		ctx, cancel := context.WithTimeout(t.Context(), 29*time.Second)
		defer cancel()
		err = p.File(ctx, "s", 72, "out", writeString("new"))
		wantError(t, err, context.DeadlineExceeded)

		ctx, cancel = context.WithTimeout(t.Context(), 31*time.Second)
		defer cancel()
		err = p.File(ctx, "s", 72, "out", writeString("new"))
		if !errors.Is(err, fence.ErrConflict) || !strings.Contains(err.Error(), frozen.Path()) {
			t.Errorf("got %v, want ErrConflict with the path of the lock file", err)
		}
	})
}

// Removing a dead job's stage or a failed version can be slow, and must not block a successor.
func TestTreesAreRemovedWithoutLock(t *testing.T) {
	p := newPublisher(t)
	abandoned := filepath.Join(p.scopeDir("s"), stagePrefix+newID())
	check(t, os.MkdirAll(abandoned, 0o777))
	p.disk = faultyDisk{before: func(op, path string) error {
		if op == "removeAll" {
			lockPath := filepath.Join(p.scopeDir("s"), "lock")
			l, ok, err := tryLock(lockPath)
			if !ok {
				t.Errorf("%s is removed under the scope's lock (%v)", path, err)
			}
			l.Close()
		}
		return failOn("rename", filepath.Join(p.root, "out")).before(op, path)
	}}
	wantError(t, publishTree(p, 71, "out", "new"), errInjected)
	wantNoTemporaryFiles(t, p)
}

func TestCorruptTokenFileIsAnError(t *testing.T) {
	p := newPublisher(t)
	check(t, publishFile(p, 71, "out", "old"))
	for _, text := range []string{"", "{}", "7", `{"scope":"t","token":1}`, `{"scope":"s","token":0}`, `{"scope":"s"`} {
		tokenPath := filepath.Join(p.scopeDir("s"), "token")
		check(t, os.WriteFile(tokenPath, []byte(text), 0o666))
		for _, name := range []string{"out", "other"} {
			err := publishFile(p, 99, name, "new")
			if !strings.Contains(fmt.Sprint(err), "corrupt") {
				t.Errorf("token file %q: got %v, want an error about corruption", text, err)
			}
		}
	}
	if got := content(t, p.root, "out"); got != "old" {
		t.Errorf("got %q, want the old content", got)
	}
}

func TestRelativeRootIsResolvedOnce(t *testing.T) {
	root := newRoot(t)
	t.Chdir(filepath.Dir(root))
	p := openPublisher("root")
	t.Chdir(t.TempDir())
	check(t, publishTree(p, 71, "deep/out", "new"))
	if got := content(t, root, "deep/out"); got != "new" {
		t.Errorf("got %q, want the content in the original directory", got)
	}
}

// The web framework Fiber overwrites the strings of a request once its handler has returned.
func TestNewCopiesBorrowedRoot(t *testing.T) {
	buffer := []byte(newRoot(t))
	p := openPublisher(unsafe.String(&buffer[0], len(buffer)))
	clear(buffer)
	check(t, publishFile(p, 71, "out", "new"))
}

// A missing root may be an unmounted disk, so it must not be mistaken for a root that has not
// accepted any token.
func TestMissingRootIsAnError(t *testing.T) {
	p := openPublisher(filepath.Join(t.TempDir(), "missing"))
	wantError(t, publishFile(p, 71, "out", "new"), fs.ErrNotExist)
}

// An unset variable must not make a job replace files in its working directory.
func TestEmptyRootIsAnError(t *testing.T) {
	root := newRoot(t)
	t.Chdir(root)
	check(t, publishTree(openPublisher("."), 71, "out", "old"))

	p := openPublisher("")
	_, resolveErr := p.Resolve("out")
	pruneErr := p.Prune(t.Context(), "s", 72, "out", fence.Retention{Keep: 1})
	fileErr := publishFile(p, 72, "out", "new")
	treeErr := publishTree(p, 72, "out", "new")
	for _, err := range []error{resolveErr, pruneErr, fileErr, treeErr} {
		wantError(t, err, fence.ErrInvalid)
		wantMessage(t, err, "the root is empty")
	}
	if got := content(t, root, "out"); got != "old" {
		t.Errorf("got %q in the working directory, want %q", got, "old")
	}
}
