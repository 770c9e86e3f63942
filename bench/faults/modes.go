//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/bench/internal/harness"
)

// These jobs use shared locks, semaphores and deadlocks. The linearizability model describes only
// exclusive locks, so the holds of these jobs are checked for overlaps and for the order of their
// tokens.

const (
	semaphoreLimit = 2
	// maxSharedWork is long enough for the jobs of several workers to meet.
	maxSharedWork = time.Second

	// The counters that show that these jobs have tested something.
	sharedJobs    = "jobs: shared a lock"
	lastSlotJobs  = "jobs: filled a semaphore"
	deadlocksDone = "deadlocks: resolved"
)

// startModes starts one worker of each kind. The name gives the deadlock worker its own locks.
func (w *workload) startModes(ctx context.Context, c *client.Client, name string) {
	// An unresolved deadlock blocks only its own worker, so that worker's progress is tracked by name.
	deadlock := "deadlock/" + name
	jobs := map[string]func(*client.Session) error{
		"shared lock": func(s *client.Session) error { return w.readOrWrite(ctx, c, s) },
		"semaphore":   func(s *client.Session) error { return w.useSemaphore(ctx, s) },
		deadlock:      func(s *client.Session) error { return w.deadlock(ctx, c, s, deadlock) },
	}
	for kind, job := range jobs {
		w.recordProgress(kind, 0)
		w.repeat(ctx, maxPause, func() {
			began := w.now()
			s, err := c.NewSession(ctx, kind)
			if err == nil {
				err = job(s)
				_ = s.Close() // otherwise it expires
			}
			if ctx.Err() != nil {
				return
			}
			if err != nil {
				w.recordLoss("Go", kind, harness.DefaultTTL, err)
				return
			}
			w.recordProgress(kind, began)
		})
	}
}

// readOrWrite holds one lock, usually in shared mode.
func (w *workload) readOrWrite(ctx context.Context, c *client.Client, s *client.Session) error {
	const lock = "shared"
	if rand.N(4) == 0 {
		l, err := s.Acquire(ctx, lock)
		if err != nil {
			return err
		}
		return w.work(ctx, l, false, rand.N(maxWork))
	}
	l, err := s.Acquire(ctx, lock, client.Shared())
	if err != nil {
		return err
	}
	if state, err := admin.New(c).GetLock(ctx, lock); err == nil && state.HolderCount > 1 {
		w.count(sharedJobs)
	}
	return w.work(ctx, l, true, rand.N(maxSharedWork))
}

// useSemaphore holds a slot. Each slot is checked like an exclusive lock, so a semaphore with too
// many holders has an overlap or a slot beyond the limit (N11).
func (w *workload) useSemaphore(ctx context.Context, s *client.Session) error {
	l, err := s.Acquire(ctx, "semaphore", client.Limit(semaphoreLimit))
	if err != nil {
		return err
	}
	slot, ok := l.Slot()
	if !ok || slot >= semaphoreLimit {
		w.violate(errOverlap, "%s was granted with a limit of %d", l.Scope(), semaphoreLimit)
	}
	if slot == semaphoreLimit-1 {
		w.count(lastSlotJobs)
	}
	return w.work(ctx, l, false, rand.N(maxSharedWork))
}

// deadlock makes first and a new session acquire two locks in opposite orders.
func (w *workload) deadlock(ctx context.Context, c *client.Client, first *client.Session, prefix string) error {
	second, err := c.NewSession(ctx, "deadlock")
	if err != nil {
		return err
	}
	defer second.Close()

	sessions := [2]*client.Session{first, second}
	var leases [2]*client.Lease
	for i, s := range sessions {
		leases[i], err = s.Acquire(ctx, fmt.Sprintf("%s/%d", prefix, i))
		if err != nil {
			return err
		}
	}
	return w.closeCycle(ctx, sessions, leases)
}

// closeCycle makes each session acquire the lock of the other's lease, and closes both. Exactly one
// of them must become the victim, and the other must then get both locks (N8).
//
// It returns an error if a lease is lost for another reason, because there may then be no cycle.
// That happens in a long outage: the client releases its leases, but the service keeps the sessions.
func (w *workload) closeCycle(ctx context.Context, sessions [2]*client.Session, leases [2]*client.Lease) error {
	locks := []string{leases[0].Lock(), leases[1].Lock()}
	results := make(chan error, len(sessions))
	for i, s := range sessions {
		go func() {
			defer s.Close()
			start := w.now()
			l, err := s.Acquire(ctx, locks[1-i])
			// A victim keeps its lease until it has stopped working.
			harness.Sleep(ctx, rand.N(maxWork))
			w.recordLease(leases[i], false, start)
			if err == nil {
				err = context.Cause(leases[i].Context())
			}
			if err != nil {
				results <- err
				return
			}
			results <- w.work(ctx, l, false, 0)
		}()
	}

	victims := 0
	var failure error
	for range sessions {
		if err := <-results; errors.Is(err, client.ErrDeadlock) {
			victims++
		} else {
			failure = errors.Join(failure, err)
		}
	}
	if failure != nil {
		return failure
	}
	if victims != 1 {
		w.violate(errUnexpected, "a deadlock on %v had %d victims", locks, victims)
	}
	w.count(deadlocksDone)
	return nil
}

// work holds a lease for the given time. It returns an error if the lease was lost.
func (w *workload) work(ctx context.Context, l *client.Lease, shared bool, d time.Duration) error {
	start := w.now()
	harness.Sleep(ctx, d)
	if !w.recordLease(l, shared, start) {
		return client.ErrLeaseLost
	}
	return context.Cause(l.Context())
}

// recordLease records a hold from start until now, unless the lease's deadline has passed. It
// reports whether it did.
func (w *workload) recordLease(l *client.Lease, shared bool, start time.Duration) bool {
	end := w.now()
	if time.Now().After(l.Deadline()) {
		return false
	}
	w.recordHold(l.Scope(), hold{
		client: "Go",
		token:  int64(l.Token()),
		start:  start,
		end:    end,
		shared: shared,
	})
	return true
}
