// Package fencetest tests implementations of [fence.Store].
//
// [TestStore] checks token comparison, persistence, unusual names and values, cancellation, and
// that concurrent calls are linearizable. [TestCrashes] checks that an interrupted write is atomic.
//
// The checks use only the Store interface and take a few seconds. They cannot detect a store that
// forgets tokens later, for example through cache eviction, a power failure or replication lag.
package fencetest

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/leasekeeper/lkactor/actors/fence"
)

// TestStore checks that a store implements [fence.Store] correctly. The error describes the
// violations that it found.
//
// Each call of open must return a store on the same data, as a new process would see it. A store
// that implements io.Closer is closed after use. The checks write to new scopes and do not delete
// them. Set a deadline on ctx to detect a store that hangs.
func TestStore(ctx context.Context, open func() fence.Store) error {
	var errs []error
	for _, c := range checks {
		errs = append(errs, c.run(ctx, open))
	}
	return errors.Join(errs...)
}

// TestCrashes checks that a crash during a write leaves either the old value, or the new value with
// its token. The function open has the same requirements as in [TestStore].
//
// openCrashing must return a store on the same data whose I/O fails from the given step on, as if
// the process had been killed. What counts as a step is up to the caller. TestCrashes tries steps
// 0, 1, 2 and so on until a write succeeds.
func TestCrashes(ctx context.Context, open func() fence.Store, openCrashing func(step int) fence.Store) error {
	c := check{name: "crash", test: func(h *harness) { checkCrashes(h, openCrashing) }}
	return c.run(ctx, open)
}

// A check tests one property of a store.
type check struct {
	name string
	test func(*harness)
}

var checks = []check{
	{"stale tokens", checkStaleTokens},
	{"token range", checkTokenRange},
	{"equal tokens", checkEqualTokens},
	{"recorded tokens", checkRecordedTokens},
	{"paused writer", checkPausedWriter},
	{"independent scopes", checkIndependentScopes},
	{"unusual names", checkUnusualNames},
	{"unusual values", checkUnusualValues},
	{"invalid arguments", checkInvalidArguments},
	{"canceled context", checkCanceledContext},
	{"interrupted write", checkInterruptedWrite},
	{"linearizability", checkLinearizability},
}

func (c check) run(ctx context.Context, open func() fence.Store) error {
	h := &harness{ctx: ctx, openStore: open, prefix: "fencetest/" + rand.Text() + "/"}
	c.test(h)
	h.closeAll()
	if err := errors.Join(h.errs...); err != nil {
		return fmt.Errorf("%s: %w", c.name, err)
	}
	return nil
}
