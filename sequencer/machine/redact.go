package machine

import (
	"slices"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// localUser sees everything. The responses to commands are built for it.
var localUser = access.Local()

// sees reports whether the view's user may see a lock or, if lock is empty, everything.
func (v view) sees(lock string) bool { return v.user.Has(access.RoleViewer, lock) }

// visibleSession returns the session with the given ID if the view's user may see it. Users may see
// their own sessions, and those that hold or await a lock that is visible to them.
func (v view) visibleSession(id string) (*clientRecord, *pb.Error) {
	c := v.m.clients.get(id)
	if c == nil {
		return nil, sessionNotFound(id)
	}
	isOwner := c.info.User == v.user.Name
	if isOwner || v.sees("") {
		return c, nil
	}
	awaitsVisibleLock := c.Waiting != "" && v.sees(c.Waiting)
	if awaitsVisibleLock || len(v.visibleLeases(c)) > 0 {
		return c, nil
	}
	return nil, notOwner(id)
}

// visibleLeases returns the leases of c on the locks that the view's user may see.
func (v view) visibleLeases(c *clientRecord) []lease.Entry {
	if v.sees("") {
		return v.m.leases(c)
	}
	return slices.DeleteFunc(v.m.leases(c), func(l lease.Entry) bool { return !v.sees(l.Lock) })
}

// waitingFor returns the name of the lock that c is waiting for, if any. The name is redacted if
// the view's user may not see the lock.
func (v view) waitingFor(c *clientRecord) string {
	if c.Waiting != "" && !v.sees(c.Waiting) {
		return access.Redacted
	}
	return c.Waiting
}
