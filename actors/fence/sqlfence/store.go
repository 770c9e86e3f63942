package sqlfence

import (
	"context"
	"database/sql"
	"errors"

	"github.com/leasekeeper/lkactor/actors/fence"
)

// A Store is a [fence.Store] that keeps its values in the table lkactor_value. It shares its tokens
// with every [Fence] on the same database, and is safe for concurrent use.
type Store struct{ *Fence }

var _ fence.Store = Store{}

// NewStore returns a Store for db. The arguments are those of [New].
func NewStore(db *sql.DB, dialect Dialect, opts ...Option) Store {
	return Store{New(db, dialect, opts...)}
}

// CreateSchema creates the tables lkactor_fence and lkactor_value unless they exist. Several
// processes may call it at the same time.
func (s Store) CreateSchema(ctx context.Context) error {
	if err := s.Fence.CreateSchema(ctx); err != nil {
		return err
	}
	return s.createTable(ctx, s.sql.createValue)
}

// Write implements [fence.Store]. Its errors are those of [Fence.Guard].
func (s Store) Write(ctx context.Context, scope, key, value string, token fence.Token) error {
	if err := fence.ValidateName(key); err != nil {
		return err
	}
	if err := s.checkBytes(ctx, key); err != nil {
		return err
	}
	// No statement follows the write, so Write needs no savepoint. If Galera silently ended the
	// transaction during the token check, the write would commit unfenced. Races on a real cluster
	// have never produced an unfenced write here.
	//
	// The value stays a parameter, because PostgreSQL logs the text of a request with a stale token.
	put := statement{s.sql.putValue, []any{[]byte(scope), []byte(key), []byte(value)}}
	tokens := map[string]fence.Token{scope: token}
	write := func(tx *sql.Tx) error {
		_, err := s.checkTokens(ctx, tx, tokens, "write value", put)
		return err
	}
	return s.withScopes(ctx, tokens, func() error { return s.transact(ctx, write) })
}

// Read implements [fence.Store].
func (s Store) Read(ctx context.Context, scope, key string) (value string, ok bool, err error) {
	if err := errors.Join(fence.ValidateName(scope), fence.ValidateName(key)); err != nil {
		return "", false, err
	}
	if err := s.checkBytes(ctx, scope, key); err != nil {
		return "", false, err
	}
	var data []byte
	err = s.queryRow(ctx, s.db, s.sql.getValue, []byte(scope), []byte(key)).Scan(&data)
	switch {
	case errors.Is(err, sql.ErrNoRows):
		return "", false, nil
	case err != nil:
		return "", false, s.wrapError(ctx, "read value", err)
	}
	return string(data), true, nil
}
