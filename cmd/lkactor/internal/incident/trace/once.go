package trace

import (
	"slices"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// This file finds the job whose success made others skip (N14). A value belongs to its lock, so two
// different jobs can skip each other by mistake. Only a record proves a success, because a job that
// was granted the lock may have failed, and its predecessor may record the value late.

// onceState is what a tracer remembers about the values of one lock.
type onceState struct {
	records []onceRecord // oldest first; at most MaxOwners

	// The waiters that one operation has skipped. Their events precede that of the record.
	waiters   []*lease.ClientInfo
	skippedAt Position
}

type onceRecord struct {
	value string
	job   *lease.ClientInfo // nil if unknown
}

// noteRecord remembers who recorded the value of e, and relates e to the waiters that it skipped.
func (s *onceState) noteRecord(e *Event) {
	s.records = slices.DeleteFunc(s.records, func(r onceRecord) bool { return r.value == e.Once })
	if len(s.records) == MaxOwners {
		s.records = slices.Delete(s.records, 0, 1)
	}
	s.records = append(s.records, onceRecord{e.Once, e.session})
	if s.skippedAt == e.Position {
		e.others = s.waiters
	}
	s.waiters = nil
}

// noteWaiter remembers a waiter that the next record has skipped.
func (s *onceState) noteWaiter(e *Event) {
	if s.skippedAt != e.Position {
		s.skippedAt = e.Position
		s.waiters = nil
	}
	s.waiters = append(s.waiters, e.session)
}

// doneBy returns the job that last recorded value, or nil if it is unknown.
func (s *onceState) doneBy(value string) *lease.ClientInfo {
	for _, r := range slices.Backward(s.records) {
		if r.value == value {
			return r.job
		}
	}
	return nil
}
