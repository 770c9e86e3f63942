package history

import (
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file finds what followed a lost lease: the next holder, and later writes.

// maxLostLocks limits the locks on which a filter looks for what followed a lost lease.
const maxLostLocks = 20_000

// isLoss reports whether a line ends a lease that has expired or was revoked by force.
func isLoss(l *line) bool {
	return l.kind == pb.EventType_EVENT_TYPE_LEASE_ENDED && (l.cause == pb.Cause_CAUSE_EXPIRED ||
		l.cause == pb.Cause_CAUSE_SESSION_EXPIRED || l.cause == pb.Cause_CAUSE_REVOKED)
}

// followsLoss reports whether a line has the next grant or a write after a lost lease.
func (f *filter) followsLoss(l *line) bool {
	vacant, isLost := f.lost[string(l.lock)]
	return isLost && l.kind == pb.EventType_EVENT_TYPE_WRITE_ACCEPTED ||
		len(vacant) > 0 && l.kind == pb.EventType_EVENT_TYPE_GRANTED && !l.repeated
}

// mayFollowLoss reports whether to look for what followed a loss at the given time. A write in the
// period can follow a loss shortly before it, but such losses must leave room for the period's own.
func (f *filter) mayFollowLoss(at time.Time) bool {
	if at.Before(f.from) {
		return f.from.Sub(at) <= searchMargin && len(f.lost) < maxLostLocks/2
	}
	return len(f.lost) < maxLostLocks
}

// TakesOver reports whether a grant follows a lost lease on the same lock as its next holder, given
// their slots. A slot is nil for a lease that has none.
func TakesOver(granted, lost *uint32) bool {
	return granted == nil || lost == nil || *granted == *lost
}
