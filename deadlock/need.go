package deadlock

import (
	"math"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// A queue keeps the lowest limit ahead of each waiter. Requests without a limit are queued with
// these two values, which lie below and above every real limit. A pool's size can thus replace the
// real limits without touching the queue (N16).
const (
	exclusive = 0
	unlimited = math.MaxUint32
)

// limitOf returns the limit with which a request is queued.
func limitOf(o *lease.Options) uint32 {
	switch {
	case o.Mode != lease.Shared:
		return exclusive
	case o.Limit == 0:
		return unlimited
	}
	return min(o.Limit, unlimited-1) // no lock has that many holders, so the difference is moot
}

// needFor returns the number of holders that keep a request with a limit from limitOf waiting.
func (l *lockNode) needFor(limit uint32) uint32 {
	switch {
	case limit == exclusive || l.isHeldExclusively():
		return 1
	case limit == unlimited:
		return unlimited
	case l.size.Paused():
		return unlimited // the request waits for an admin, so aborting a holder would not help
	}
	return l.size.Limit(limit)
}

// need returns the number of holders that keep c waiting for as long as they stay (N11). No request
// overtakes one ahead of it, so their limits count too.
func (c *clientNode) need() uint32 {
	l := c.waitsFor
	if l.isHeldExclusively() {
		return 1 // needFor would agree, but LowestLimit may have to build an index
	}
	return l.needFor(l.queue.LowestLimit(&c.link))
}

// lowersNeed reports whether the need of another waiter would be higher without c. Needs only fall
// along a queue, so the next waiter decides that.
func (c *clientNode) lowersNeed() bool {
	own := c.waitsFor.needFor(c.link.Limit())
	behind := c.link.Behind()
	if behind == nil || c.waitsFor.needFor(behind.link.Limit()) <= own {
		return false
	}
	ahead := c.link.Ahead()
	return ahead == nil || ahead.need() > own
}

func (l *lockNode) isHeldExclusively() bool {
	return l.holders.Len() > 0 && l.holders.At(0).mode != lease.Shared
}
