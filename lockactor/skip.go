package lockactor

import (
	"cmp"
	"maps"
	"slices"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/lockactor/record"
)

// This file has the two rules by which a lock skips a request: by its version (N13) and by its
// value (N14). See [lease.Options].

// A skipIndex finds the queued requests that a version or a value affects, without walking the
// queue. The zero value is empty.
//
// All queued versions are equal, because a lower one is turned away and a higher one replaces the
// others. Their nodes form a chain in queue order.
type skipIndex struct {
	firstVersion, lastVersion *node
	byValue                   map[string]map[*node]struct{}
}

func (x *skipIndex) add(n *node) {
	if n.Latest != 0 {
		x.link(x.lastVersion, n)
		x.link(n, nil)
	}
	if n.Once == "" {
		return
	}
	if x.byValue == nil {
		x.byValue = make(map[string]map[*node]struct{})
	}
	if x.byValue[n.Once] == nil {
		x.byValue[n.Once] = make(map[*node]struct{})
	}
	x.byValue[n.Once][n] = struct{}{}
}

func (x *skipIndex) remove(n *node) {
	if n.Latest != 0 {
		x.link(n.prevVersion, n.nextVersion)
	}
	if n.Once == "" {
		return
	}
	delete(x.byValue[n.Once], n)
	if len(x.byValue[n.Once]) == 0 {
		delete(x.byValue, n.Once)
	}
	if len(x.byValue) == 0 {
		x.byValue = nil // a Go map never shrinks
	}
}

// link makes two nodes neighbors in the chain of versions. A nil node stands for that end.
func (x *skipIndex) link(prev, next *node) {
	if prev != nil {
		prev.nextVersion = next
	} else {
		x.firstVersion = next
	}
	if next != nil {
		next.prevVersion = prev
	} else {
		x.lastVersion = prev
	}
}

// version returns the queued version, or 0.
func (x *skipIndex) version() int64 {
	if x.firstVersion == nil {
		return 0
	}
	return x.firstVersion.Latest
}

// withValue returns the requests for a value, in queue order.
func (x *skipIndex) withValue(value string) []*node {
	return slices.SortedFunc(maps.Keys(x.byValue[value]), func(a, b *node) int {
		return cmp.Compare(a.Number, b.Number)
	})
}

// turnAway withdraws a new request at once if it is done or outdated, and reports whether it did.
func (l *Lock) turnAway(request *lease.Entry, now lease.Instant, r *Response) bool {
	// The request never joins the queue, but gets both events, so that its session and the watchers
	// see it end like one that was skipped while it waited.
	withdraw := func(cause lease.Cause) *lease.Event {
		r.emit(lease.EventQueued, cause, now, request)
		withdrawn := r.emit(lease.EventWithdrawn, cause, now, request)
		withdrawn.Waited = now.Sub(request.Since) // a set may have waited in other queues
		return withdrawn
	}
	if request.Once != "" && l.isDone(request.Once) {
		withdraw(lease.CauseDone)
		return true
	}
	if request.Latest == 0 {
		return false
	}
	newest := l.newest()
	if request.Latest >= newest.Latest {
		return false
	}
	withdrawn := withdraw(lease.CauseReplaced)
	withdrawn.Detail = &lease.EventDetail{Successor: newest}
	return true
}

// newest returns the highest version that is queued or recorded, which is 0 if there is none.
func (l *Lock) newest() *lease.Successor {
	recorded, _ := l.store.Read(record.LatestKey)
	version := max(record.ParseVersion(recorded), l.skips.version())
	for _, n := range []*node{l.holders.First(), l.skips.firstVersion} {
		if n != nil && n.Latest == version {
			return &lease.Successor{Latest: version, Client: n.Client}
		}
	}
	return &lease.Successor{Latest: version}
}

// replace queues n in the place of the first request with a version, and withdraws all of those.
// One exclusive request takes the place of another, so the queue cannot advance.
func (l *Lock) replace(n *node, now lease.Instant, r *Response) {
	first := l.skips.firstVersion
	// If the wait began anew with each version, a hung holder would never raise an alert.
	n.Since = min(n.Since, first.Since)
	n.Number = first.Number
	queued := r.emit(lease.EventQueued, 0, now, &n.Entry)
	queued.Position = int32(l.position(first))
	queued.Detail = &lease.EventDetail{Predecessor: first.Client}

	detail := &lease.EventDetail{Successor: &lease.Successor{Latest: n.Latest, Client: n.Client}}
	for l.skips.firstVersion != nil {
		withdrawn := l.withdraw(l.skips.firstVersion, lease.CauseReplaced, now, r)
		withdrawn.Detail = detail
	}
	l.enqueue(n)
}

// recordVersion stores the version of a grant. It writes with the highest accepted token, so the
// write cannot fail and that token does not change.
func (l *Lock) recordVersion(version int64) {
	l.store.Write(record.LatestKey, record.FormatVersion(version), l.store.Accepted())
}

func (l *Lock) isDone(value string) bool {
	values, _ := l.store.Read(record.OnceKey)
	return record.HasValue(values, value)
}

func (l *Lock) markDone(c *MarkDone, r *Response) bool {
	// A recorded value needs no valid token, because the command may be a retry.
	if !l.isDone(c.Value) {
		values, _ := l.store.Read(record.OnceKey)
		if !l.store.Write(record.OnceKey, record.AppendValue(values, c.Value), c.Token) {
			return false
		}
	}
	for _, n := range l.skips.withValue(c.Value) {
		l.withdraw(n, lease.CauseDone, c.Now, r)
	}
	l.advance(c.Now, r)
	return true
}
