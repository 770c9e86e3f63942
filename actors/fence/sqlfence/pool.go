package sqlfence

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"github.com/leasekeeper/lkactor/actors/internal/runs"
	"github.com/leasekeeper/lkactor/actors/internal/timing"
)

// This file manages the connections of a *sql.DB. It limits how many of them tasks may use. It also
// discards them after a switchover, in which another server becomes the primary database.

const (
	// probeWrite changes nothing, but fails on a read-only server.
	probeWrite   = `UPDATE lkactor_fence SET token = token WHERE scope = '' AND 1 = 0`
	probeTimeout = 5 * time.Second
)

// shared is the state that all ledgers on one *sql.DB have in common. It cannot be a field of the
// Ledger, because each task may call NewLedger for a Ledger of its own.
type shared struct {
	hasWritten atomic.Bool // a write through the *sql.DB has succeeded at some time

	mu      sync.Mutex
	pool    *runs.Pool
	maxOpen int // the connection limit for which pool was created
}

// sharedByDB maps a weak.Pointer[sql.DB] to its *shared. An entry is deleted when the DB is garbage
// collected.
var sharedByDB sync.Map

func (f *Fence) shared() *shared {
	key := weak.Make(f.db)
	s, ok := sharedByDB.Load(key)
	if !ok {
		s, _ = sharedByDB.LoadOrStore(key, new(shared))
		runtime.AddCleanup(f.db, sharedByDB.Delete, any(key))
	}
	return s.(*shared)
}

func (l tables) Pool() *runs.Pool {
	s, maxOpen := l.fence.shared(), l.fence.db.Stats().MaxOpenConnections
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pool == nil || s.maxOpen != maxOpen {
		s.pool, s.maxOpen = runs.NewPool(maxOpen, l.fence.dialect == SQLite), maxOpen
	}
	return s.pool
}

// write calls fn, which makes a brief write on behalf of a run.
//
// SQLite allows one writer at a time, and does not queue the waiting writers. While a fan-out
// executes its parts, fn could lose the race for the write lock to one part after another. So in
// SQLite, write first waits in line for the permit that the transactions of tasks use.
func (l Ledger) write(ctx context.Context, fn func() error) (err error) {
	if l.fence.dialect == SQLite {
		// A caller inside a task's transaction already has the only permit, and must not wait.
		pool := tables{l}.Pool()
		hasPermit := timing.LockWaits(ctx) == &pool.LockWaits
		if !hasPermit {
			return pool.Work.Do(ctx, fn)
		}
	}
	if err = fn(); err == nil {
		l.fence.shared().hasWritten.Store(true)
	}
	return err
}

// hasMoved reports whether err comes from a switchover that has left the old primary read-only.
// After any read-only error, it closes the idle connections, because only a new connection can
// reach the new primary.
//
// A read-only error can also mean that the DSN names a read-only standby, in which case waiting
// would not help. hasMoved assumes so, and reports false, if no connection has ever been able to
// write.
func (f *Fence) hasMoved(ctx context.Context, err error) bool {
	if !isReadOnly(err) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	for range f.db.Stats().Idle {
		if conn, err := f.db.Conn(ctx); err == nil {
			_ = discard(conn)
		}
	}
	return f.shared().hasWritten.Load() || f.probe(ctx) == nil
}

func (f *Fence) probe(ctx context.Context) error {
	_, err := f.db.ExecContext(ctx, probeWrite)
	if err == nil {
		f.shared().hasWritten.Store(true)
	}
	return err
}

// discard closes conn instead of returning it to its pool.
func discard(conn *sql.Conn) error {
	return conn.Raw(func(any) error { return driver.ErrBadConn })
}
