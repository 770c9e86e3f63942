//go:build unix

package filefence

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"

	"github.com/leasekeeper/lkactor/actors/fence"
)

// openV01 returns a publisher for a copy of a root that version 0.1 wrote.
func openV01(t *testing.T) *Publisher {
	archive, err := txtar.ParseFile("testdata/v0.1.txtar")
	check(t, err)
	p := newPublisher(t)
	for _, f := range archive.Files {
		name, target, isLink := strings.Cut(f.Name, " -> ")
		path := filepath.Join(p.root, name)
		parent := filepath.Dir(path)
		check(t, os.MkdirAll(parent, 0o777))
		if isLink {
			check(t, os.Symlink(target, path))
		} else {
			check(t, os.WriteFile(path, f.Data, 0o666))
		}
	}
	return p
}

func TestV01Layout(t *testing.T) {
	const scope = "exports/daily"
	src, err := fence.NewSource("testdata")
	check(t, err)
	for _, name := range []string{"tables", "report.csv"} {
		p := openV01(t)
		ctx := t.Context()
		got, err := p.Resolve(name)
		if got.Scope != scope || got.Token != 102 || err != nil {
			t.Errorf("Resolve(%q) = %+v, %v; want token 102 in scope %q", name, got, err, scope)
		}
		_, err = p.Publish(ctx, scope, 101, name, src)
		wantError(t, err, fence.ErrStaleToken)
		_, err = p.Publish(ctx, "other", 103, name, src)
		wantError(t, err, fence.ErrWrongScope)
		_, err = p.Publish(ctx, scope, 103, name, src)
		check(t, err)

		// Prune keeps the old versions only if it can read their history.
		for _, keep := range []int{3, 2} {
			check(t, p.Prune(ctx, scope, 103, name, fence.Retention{Keep: keep}))
			pattern := filepath.Join(versionsDir(p.scopeDir(scope), name), "10?-*")
			left, err := filepath.Glob(pattern)
			if len(left) != keep || err != nil {
				t.Errorf("%s: Prune left %q, %v; want %d versions", name, left, err, keep)
			}
		}
	}
}
