package query

import (
	"slices"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/internal/wire"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file decides what a user may see. Users of one prefix must be able to find what blocks their
// jobs, without learning the names of other teams' locks.

// sees reports whether the view's user may see a lock or, if lock is empty, everything.
func (v *view) sees(lock string) bool { return v.user.Has(access.RoleViewer, lock) }

// visibleSession returns the session with the given ID if the view's user may see it. Users may see
// their own sessions, and those that hold or await a lock that is visible to them.
func (v *view) visibleSession(id string) (machine.SessionInfo, *pb.Error) {
	c, ok := v.state.Session(id)
	if !ok {
		return machine.SessionInfo{}, wire.SessionNotFound(id)
	}
	isOwner := c.Client.User == v.user.Name
	if isOwner || v.sees("") {
		return c, nil
	}
	awaitsVisibleLock := c.Waiting != "" && v.sees(c.Waiting)
	if awaitsVisibleLock || len(v.visibleLeases(c)) > 0 {
		return c, nil
	}
	return machine.SessionInfo{}, wire.NotOwner(id)
}

// visibleLeases returns the leases of c on the locks that the view's user may see.
func (v *view) visibleLeases(c machine.SessionInfo) []lease.Entry {
	if v.sees("") {
		return v.leasesOf(c)
	}
	return slices.DeleteFunc(v.leasesOf(c), func(l lease.Entry) bool { return !v.sees(l.Lock) })
}

// awaitsHiddenLock reports whether c is waiting for a lock that the view's user may not see.
func (v *view) awaitsHiddenLock(c machine.SessionInfo) bool {
	return c.Waiting != "" && !v.sees(c.Waiting)
}

// waitingFor returns the name of the lock that c is waiting for, if any. The name is redacted if
// the view's user may not see the lock.
func (v *view) waitingFor(c machine.SessionInfo) string {
	if v.awaitsHiddenLock(c) {
		return access.Redacted
	}
	return c.Waiting
}
