package filefence

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/fencetest"
)

// A fileStore adapts a Publisher to fence.Store, with one file per key.
type fileStore struct{ *Publisher }

func (s fileStore) Write(ctx context.Context, scope, key, value string, token fence.Token) error {
	if err := fence.ValidateName(key); err != nil {
		return err
	}
	return s.File(ctx, scope, token, digest(scope)+digest(key), writeString(value))
}

func (s fileStore) Read(ctx context.Context, scope, key string) (string, bool, error) {
	if err := errors.Join(fence.ValidateName(scope), fence.ValidateName(key), ctx.Err()); err != nil {
		return "", false, err
	}
	path := filepath.Join(s.root, digest(scope)+digest(key))
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", false, nil
	}
	return string(data), err == nil, err
}

func (s fileStore) Accepted(ctx context.Context, scope string) (fence.Token, error) {
	if err := errors.Join(fence.ValidateName(scope), ctx.Err()); err != nil {
		return 0, err
	}
	dir := s.scopeDir(scope)
	l, err := lock(ctx, filepath.Join(dir, "lock")) // waits for a commit in progress
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	defer l.Close()
	r, err := readRecord(dir)
	return r.Token, err
}

func TestConformance(t *testing.T) {
	root := newRoot(t)
	open := func() fence.Store { return fileStore{openPublisher(root)} }
	check(t, fencetest.TestStore(t.Context(), open))
	check(t, fencetest.TestCrashes(t.Context(), open, func(step int) fence.Store {
		disk := crashAt(step, func() error { return errInjected })
		return fileStore{&Publisher{root: root, disk: disk}}
	}))
}
