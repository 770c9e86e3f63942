package sequencer

import (
	"container/list"

	"github.com/google/btree"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

const (
	// keptIdleLocks is the number of recently used idle records that are never dropped (E4).
	keptIdleLocks = 10_000
	// One command drops between minDrop and maxDrop records. maxDrop is large enough to keep up
	// even if every call in a proposal leaves a lock idle.
	minDrop = 256
	maxDrop = maxProposalCost

	btreeDegree = 16
)

// A lockIndex classifies the locks of a live machine, so that listing and dropping them does not
// require a scan.
type lockIndex struct {
	inUse     *btree.BTreeG[string]
	contended *btree.BTreeG[string]
	queues    *btree.BTreeG[queueKey] // the contended locks again, longest queue first
	idle      *list.List              // of *lockRecord, least recently used first
}

type queueKey struct {
	waiters int
	lock    string
}

func longerQueue(a, b queueKey) bool {
	return a.waiters > b.waiters || a.waiters == b.waiters && a.lock < b.lock
}

// lockIndexState records where a lock is in the lockIndex.
type lockIndexState struct {
	listedInUse     bool
	listedContended bool
	listedWaiters   int
	idle            *list.Element // nil if the lock is in use or stores a value
	lastUsed        lease.Instant
}

func newLockIndex() lockIndex {
	return lockIndex{
		inUse:     btree.NewOrderedG[string](btreeDegree),
		contended: btree.NewOrderedG[string](btreeDegree),
		queues:    btree.NewG(btreeDegree, longerQueue),
		idle:      list.New(),
	}
}

// A sessionIndex orders the open sessions for listing.
type sessionIndex struct {
	byName *btree.BTreeG[*lease.Client] // by name and age
	byUser *btree.BTreeG[*lease.Client] // by user, name and age
}

func newSessionIndex() sessionIndex {
	byName := func(a, b *lease.Client) bool { return a.Name < b.Name || a.Name == b.Name && a.Age < b.Age }
	byUser := func(a, b *lease.Client) bool { return a.User < b.User || a.User == b.User && byName(a, b) }
	return sessionIndex{btree.NewG(btreeDegree, byName), btree.NewG(btreeDegree, byUser)}
}

// update reclassifies a lock that was used at the given instant.
func (x *lockIndex) update(l *lockRecord, usedAt lease.Instant) {
	l.lastUsed = usedAt
	setListed(x.inUse, l.Name(), &l.listedInUse, l.InUse())
	setListed(x.contended, l.Name(), &l.listedContended, l.NumWaiters() > 0)
	if waiters := l.NumWaiters(); waiters != l.listedWaiters {
		x.queues.Delete(queueKey{l.listedWaiters, l.Name()})
		if l.listedWaiters = waiters; waiters > 0 {
			x.queues.ReplaceOrInsert(queueKey{waiters, l.Name()})
		}
	}
	if l.idle != nil {
		x.idle.Remove(l.idle)
		l.idle = nil
	}
	if _, values := l.Store(); !l.InUse() && len(values) == 0 {
		l.idle = x.idle.PushBack(l)
	}
}

func setListed(tree *btree.BTreeG[string], name string, listed *bool, want bool) {
	if want && !*listed {
		tree.ReplaceOrInsert(name)
	} else if !want && *listed {
		tree.Delete(name)
	}
	*listed = want
}

// hasSurplus reports whether there are enough idle records to drop some.
func (x *lockIndex) hasSurplus() bool { return x.idle.Len() >= keptIdleLocks+minDrop }

// surplus returns the names of the records to drop next. hasSurplus must be true.
func (x *lockIndex) surplus() []string {
	names := make([]string, 0, min(x.idle.Len()-keptIdleLocks, maxDrop))
	for e := x.idle.Front(); len(names) < cap(names); e = e.Next() {
		names = append(names, e.Value.(*lockRecord).Name())
	}
	return names
}
