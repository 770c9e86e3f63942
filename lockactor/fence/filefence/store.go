package filefence

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/leasekeeper/lkactor/lockactor/fence"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// Store is a [fence.Store] that keeps each value in a file. Every write is synced, so it suits
// small values and few writers. It is safe for concurrent use.
type Store struct{ publisher *Publisher }

var _ fence.Store = Store{}

// NewStore returns a Store for root, which it may share with a Publisher. See [New].
func NewStore(root string) Store { return Store{New(root)} }

// name returns the path of a key's file, relative to the root.
func (s Store) name(scope, key string) string {
	return filepath.Join(hidden, digest(scope), "values", digest(key))
}

// Write stores value under key unless token is stale (F1). Errors are those of
// [Publisher.File].
func (s Store) Write(ctx context.Context, scope, key, value string, token lease.Token) error {
	if err := fence.ValidateName(key); err != nil {
		return err
	}
	return s.publisher.file(ctx, scope, token, s.name(scope, key), func(f *os.File) error {
		_, err := f.WriteString(value)
		return err
	})
}

// Read returns the last accepted value of key in scope (F2).
func (s Store) Read(ctx context.Context, scope, key string) (value string, ok bool, err error) {
	if err := errors.Join(fence.ValidateName(scope), fence.ValidateName(key), ctx.Err()); err != nil {
		return "", false, err
	}
	if err := s.publisher.checkRoot(); err != nil {
		return "", false, fmt.Errorf("filefence: %w", err)
	}
	data, err := os.ReadFile(filepath.Join(s.publisher.root, s.name(scope, key)))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return "", false, nil
	case err != nil:
		return "", false, fmt.Errorf("filefence: %w", err)
	}
	return string(data), true, nil
}

// Accepted returns the highest token accepted in scope, or 0 if there is none.
func (s Store) Accepted(ctx context.Context, scope string) (lease.Token, error) {
	return s.publisher.Accepted(ctx, scope)
}
