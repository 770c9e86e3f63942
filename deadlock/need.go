package deadlock

import (
	"math"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// unlimited is the limit of a shared request that sets none.
const unlimited = math.MaxUint32

// limitOf returns the number of holders that keep a request waiting (L1, N11).
func limitOf(o *lease.Options) uint32 {
	switch {
	case o.Mode != lease.Shared:
		return 1
	case o.Limit == 0:
		return unlimited
	}
	return o.Limit
}

// need returns the number of holders that keep c waiting for as long as they stay (N11). No request
// overtakes one ahead of it, so their limits count too.
func (c *clientNode) need() uint32 {
	if c.waitsFor.isHeldExclusively() {
		return 1
	}
	return c.waitsFor.queue.LowestLimit(&c.link)
}

// lowersNeed reports whether the need of another waiter would be higher without c. Needs only fall
// along a queue, so the next waiter decides that.
func (c *clientNode) lowersNeed() bool {
	limit := c.link.Limit()
	behind := c.link.Behind()
	if behind == nil || behind.link.Limit() <= limit || c.waitsFor.isHeldExclusively() {
		return false
	}
	ahead := c.link.Ahead()
	return ahead == nil || ahead.need() > limit
}

func (l *lockNode) isHeldExclusively() bool {
	return l.holders.Len() > 0 && l.holders.At(0).mode != lease.Shared
}
