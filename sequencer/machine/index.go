package machine

import (
	"container/list"

	"github.com/google/btree"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// This file indexes locks and sessions for listing, and chooses the idle locks to forget. The
// machine keeps a record of each lock for its token counter. Without dropping the least recently
// used ones, its memory would grow with every name ever used. Dropping a record cannot make a token
// repeat: it raises the token floor to the lock's last token.

const (
	// keptIdleLocks is how many of the droppable records, the most recently used, are kept. The
	// tokens of those locks continue in sequence instead of jumping to the floor (E4).
	keptIdleLocks = 10_000
	// One command drops between minDrop and maxDrop records. minDrop avoids logging a command for
	// each lock that becomes idle. maxDrop is large enough to keep up even if every call in a log
	// entry leaves a lock idle.
	minDrop = 256
	maxDrop = 4096

	btreeDegree = 16
)

// A lockIndex classifies the locks of a live machine, so that listing and dropping them does not
// require a scan.
type lockIndex struct {
	listed    *btree.BTreeG[string] // those that are in use or have a pool size
	contended *btree.BTreeG[string]
	sized     *btree.BTreeG[string]
	stored    *btree.BTreeG[string] // those that have stored values
	droppable *list.List            // of *lockRecord, least recently used first

	held   int // the number of locks that have a holder or a minimum hold
	paused int // the number of locks whose size is 0
}

// lockIndexState records where a lock is in the lockIndex.
type lockIndexState struct {
	isListed, isContended, isSized, isStored, isHeld, isPaused bool

	droppable *list.Element // nil if the lock is listed or stores a value
	lastUsed  lease.Instant
}

func newLockIndex() lockIndex {
	return lockIndex{
		listed:    btree.NewOrderedG[string](btreeDegree),
		contended: btree.NewOrderedG[string](btreeDegree),
		sized:     btree.NewOrderedG[string](btreeDegree),
		stored:    btree.NewOrderedG[string](btreeDegree),
		droppable: list.New(),
	}
}

// A sessionIndex orders the open sessions for listing.
type sessionIndex struct {
	byName *btree.BTreeG[*lease.ClientInfo] // by name and age
	byUser *btree.BTreeG[*lease.ClientInfo] // by user, name and age
}

func newSessionIndex() sessionIndex {
	byName := func(a, b *lease.ClientInfo) bool {
		if a.Name != b.Name {
			return a.Name < b.Name
		}
		return a.Age < b.Age
	}
	byUser := func(a, b *lease.ClientInfo) bool {
		if a.User != b.User {
			return a.User < b.User
		}
		return byName(a, b)
	}
	return sessionIndex{
		byName: btree.NewG(btreeDegree, byName),
		byUser: btree.NewG(btreeDegree, byUser),
	}
}

// update reclassifies a lock that was used at the given instant.
func (x *lockIndex) update(l *lockRecord, usedAt lease.Instant) {
	l.lastUsed = usedAt
	setMember(x.listed, l.name, &l.isListed, l.InUse() || l.Size != nil)
	setMember(x.contended, l.name, &l.isContended, l.Waiters > 0)
	setMember(x.sized, l.name, &l.isSized, l.Size != nil)
	setMember(x.stored, l.name, &l.isStored, l.Values > 0)
	setCounted(&x.held, &l.isHeld, l.Holders > 0 || l.MinHold)
	setCounted(&x.paused, &l.isPaused, l.Size.Paused())

	if l.droppable != nil {
		x.droppable.Remove(l.droppable)
		l.droppable = nil
	}
	if !l.isListed && !l.isStored {
		l.droppable = x.droppable.PushBack(l)
	}
}

// setMember adds name to tree or removes it, unless isMember shows that nothing would change.
func setMember(tree *btree.BTreeG[string], name string, isMember *bool, want bool) {
	if want && !*isMember {
		tree.ReplaceOrInsert(name)
	} else if !want && *isMember {
		tree.Delete(name)
	}
	*isMember = want
}

// setCounted is like setMember for a set of which only the size is kept.
func setCounted(count *int, isCounted *bool, want bool) {
	if want && !*isCounted {
		*count++
	} else if !want && *isCounted {
		*count--
	}
	*isCounted = want
}

// HasSurplusLocks reports whether a live machine has enough idle records to drop some (E4).
func (m *Machine) HasSurplusLocks() bool {
	return m.live.locks.droppable.Len() >= keptIdleLocks+minDrop
}

// SurplusLocks returns the names of the records that the leader should drop next, least recently
// used first. [Machine.HasSurplusLocks] must be true.
func (m *Machine) SurplusLocks() []string {
	droppable := m.live.locks.droppable
	surplus := droppable.Len() - keptIdleLocks
	names := make([]string, min(surplus, maxDrop))
	e := droppable.Front()
	for i := range names {
		names[i] = e.Value.(*lockRecord).name
		e = e.Next()
	}
	return names
}
