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

// This file looks after the connections of a *sql.DB.

const (
	// probeWrite changes nothing, but fails on a server that takes no writes.
	probeWrite   = `UPDATE lkactor_fence SET token = token WHERE scope = '' AND 1 = 0`
	probeTimeout = 5 * time.Second
)

// shared is what all ledgers on a *sql.DB have in common, because each task may call NewLedger.
type shared struct {
	hasWritten atomic.Bool

	mu      sync.Mutex
	pool    *runs.Pool
	maxOpen int // for which pool was made
}

var sharedByDB sync.Map // from weak.Pointer[sql.DB] to *shared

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

// write calls fn, which makes a brief write for a run. SQLite does not queue its writers, so fn
// could otherwise lose against each task of a fan-out.
func (l Ledger) write(ctx context.Context, fn func() error) (err error) {
	if l.fence.dialect == SQLite {
		if pool := (tables{l}).Pool(); timing.LockWaits(ctx) != &pool.LockWaits { // or the caller has the turn
			return pool.Work.Do(ctx, fn)
		}
	}
	if err = fn(); err == nil {
		l.fence.shared().hasWritten.Store(true)
	}
	return err
}

// hasMoved reports whether err comes from a switchover that has left the old primary read-only. It
// closes the idle connections, because only a new one can find the next primary. If no connection
// has ever been able to write, the DSN names a standby, and waiting would not help.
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
