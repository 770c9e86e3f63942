package fencetest

import (
	"context"
	"errors"
	"io"
	"sync/atomic"

	"github.com/leasekeeper/lkactor/actors/fence"
)

// This file checks that a write that is canceled or crashes partway never leaves the new value with
// the old token, which would let a stale writer overwrite it.

// maxSteps limits the number of points at which one write is interrupted.
const maxSteps = 1000

// checkCanceledContext checks that a call with a canceled context fails without effect.
func checkCanceledContext(h *harness) {
	s := h.newScope(h.open())
	s.wantAccepted("k", "old", 71)
	ctx, cancel := context.WithCancel(h.ctx)
	cancel()
	writeErr := s.store.Write(ctx, s.name, "k", "new", 72)
	_, _, readErr := s.store.Read(ctx, s.name, "k")
	_, acceptedErr := s.store.Accepted(ctx, s.name)
	for method, err := range map[string]error{"Write": writeErr, "Read": readErr, "Accepted": acceptedErr} {
		if !errors.Is(err, context.Canceled) {
			h.errorf("%s: got %v, want context.Canceled", method, err)
		}
	}
	s.wantToken(71)
	s.wantValue("k", "old")
}

// checkInterruptedWrite cancels a write at each point at which the store consults its context.
func checkInterruptedWrite(h *harness) {
	interruptEachStep(h, func(s scope, step int) (bool, error) {
		inner, cancel := context.WithCancel(h.ctx)
		defer cancel()
		ctx := &countdownContext{Context: inner, cancel: cancel}
		ctx.remaining.Store(int64(step))
		err := h.open().Write(ctx, s.name, "k", "new", 72)
		return inner.Err() != nil, err
	})
}

// checkCrashes crashes a write at each of its I/O steps.
func checkCrashes(h *harness, openCrashing func(step int) fence.Store) {
	interruptEachStep(h, func(s scope, step int) (bool, error) {
		store := openCrashing(step)
		if c, ok := store.(io.Closer); ok {
			defer c.Close() // may fail after the crash
		}
		err := store.Write(h.ctx, s.name, "k", "new", 72)
		return err != nil, err
	})
}

// interruptEachStep calls write for steps 0, 1, 2 and so on, until one is not interrupted. Each
// call gets a new scope in which "k" is "old" with token 71, and must try to write "new" with token
// 72.
func interruptEachStep(h *harness, write func(s scope, step int) (interrupted bool, err error)) {
	for step := range maxSteps {
		s := h.newScope(h.reopen())
		s.wantAccepted("k", "old", 71)
		interrupted, err := write(s, step)
		checkRecovery(s, err)
		if len(h.errs) > 0 {
			h.errorf("the write was interrupted at step %d and returned %v", step, err)
			return
		}
		if interrupted {
			continue
		}
		if err != nil {
			h.errorf("Write: %w", err)
		} else if step == 0 {
			h.errorf("the write was not interrupted at step 0")
		}
		return
	}
	h.errorf("no write succeeded within %d steps", maxSteps)
}

// checkRecovery checks the state after an interrupted write returned writeErr. It reads through
// both a store that was open during the write and a newly opened one.
func checkRecovery(before scope, writeErr error) {
	h := before.harness
	after := before.in(before.open())
	value, _, readErr := after.store.Read(h.ctx, after.name, "k")
	token, tokenErr := after.store.Accepted(h.ctx, after.name)
	if err := errors.Join(readErr, tokenErr); err != nil {
		h.errorf("the scope is unreadable: %w", err)
		return
	}

	// A new token with the old value is allowed, because it only rejects more writes.
	validOld := value == "old" && (token == 71 || token == 72)
	validNew := value == "new" && token == 72
	unknown := errors.Is(writeErr, fence.ErrOutcomeUnknown)
	definiteFailure := writeErr != nil && !unknown && !errors.Is(writeErr, context.Canceled)
	switch {
	case !validOld && !validNew:
		h.errorf("found value %q with token %d", value, token)
	case errors.Is(writeErr, fence.ErrStaleToken):
		h.errorf("the highest token was reported as stale")
	case writeErr == nil && value != "new":
		h.errorf("a successful write was lost")
	case definiteFailure && value == "new":
		h.errorf("a failed write was applied")
	}

	if token == 72 {
		before.wantRejected("k", "stale", 71, 72)
		after.wantRejected("k", "stale", 71, 72)
	}
	if !unknown { // otherwise the write may still be in flight
		before.wantValue("k", value)
		after.wantAccepted("k", "retry", token)
	}
	before.wantAccepted("k", "successor", 73)
	after.wantValue("k", "successor")
	after.wantToken(73)
}

// A countdownContext cancels itself after a number of calls to Done and Err.
type countdownContext struct {
	context.Context
	cancel    context.CancelFunc
	remaining atomic.Int64
}

func (c *countdownContext) count() {
	if c.remaining.Add(-1) < 0 {
		c.cancel()
	}
}

func (c *countdownContext) Done() <-chan struct{} {
	c.count()
	return c.Context.Done()
}

func (c *countdownContext) Err() error {
	c.count()
	return c.Context.Err()
}
