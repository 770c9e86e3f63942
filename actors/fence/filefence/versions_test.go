package filefence

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/internal/versions"
)

func TestP3_FirstScopeToCommitOwnsName(t *testing.T) {
	p := newPublisher(t)
	err := p.Directory(t.Context(), "other", 99, "out", func(string) error {
		return publishTree(p, 1, "out", "first")
	})
	got := content(t, p.root, "out")
	if !errors.Is(err, fence.ErrWrongScope) || got != "first" {
		t.Errorf("got %q and %v, want the first version and ErrWrongScope", got, err)
	}
	wantNoTemporaryFiles(t, p)
}

func TestP6_GraceStartsWhenSuperseded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPublisher(t)
		wantAfterPrune := func(want int) {
			t.Helper()
			check(t, p.Prune(t.Context(), "s", 3, "out", fence.Retention{Keep: 1, Grace: time.Hour}))
			if names, _ := readNames(p.versionsDir("s", "out")); len(names) != want {
				t.Errorf("Prune left %q, want %d entries", names, want)
			}
		}
		check(t, publishTree(p, 1, "out", "old"))
		leftByCrash := filepath.Join(p.versionsDir("s", "out"), versions.New(2))
		check(t, os.Mkdir(leftByCrash, 0o777))
		time.Sleep(24 * time.Hour)
		check(t, publishTree(p, 3, "out", "new"))
		time.Sleep(time.Hour - time.Second)
		wantAfterPrune(5) // three versions and two records
		time.Sleep(time.Second)
		wantAfterPrune(2)
		if got := content(t, p.root, "out"); got != "new" {
			t.Errorf("got %q, want the current version", got)
		}
	})
}

func TestRootCanBeMoved(t *testing.T) {
	root := newRoot(t)
	err := publishTree(New(root), 71, "deep/out", "data")
	check(t, err)
	moved := root + "-moved"
	check(t, os.Rename(root, moved))
	current, err := New(moved).Resolve("deep/out")
	check(t, err)
	if content(t, moved, "deep/out") != "data" || content(t, current.Location, ".") != "data" {
		t.Errorf("%+v is unreadable after the move", current)
	}
}
