package query

import (
	"slices"

	"github.com/leasekeeper/lkactor/lockactor"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/internal/wire"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file answers GetWaitChain. The root blockers come from a survey that starts at one session.

// maxChainLinks is the maximum length of a wait chain, which leads from a waiting session to the
// holders of its lock, then to the holders of the locks that those await, and so on. The links of
// one session stay together, so its nested jobs may exceed the limit.
const maxChainLinks = 100

func (v *view) getWaitChain(req *pb.GetWaitChainRequest) *pb.Response {
	start, err := v.visibleSession(req.SessionId)
	if err != nil {
		return err.Response()
	}
	resp := &pb.GetWaitChainResponse{Revision: v.revision()}
	if start.Waiting != "" {
		v.origins = []string{start.Waiting}
	}
	v.addRoots(resp, start)
	v.addLinks(resp, start)
	return &pb.Response{Result: &pb.Response_GetWaitChain{GetWaitChain: resp}}
}

// addLinks adds the waits of start and of the holders that it depends on, breadth first.
func (v *view) addLinks(resp *pb.GetWaitChainResponse, start machine.SessionInfo) {
	page := wire.Page[*pb.GetWaitChainResponse_Link]{MaxItems: maxChainLinks}
	seen := make(map[*lease.ClientInfo]bool)
	for pending := []machine.SessionInfo{start}; len(pending) > 0; pending = pending[1:] {
		c := pending[0]
		if seen[c.Client] {
			continue
		}
		seen[c.Client] = true
		waits := v.waitsOf(c)
		if len(waits) > 0 && c.Client != start.Client && (page.Full() || v.searchedTooMuch()) {
			resp.Truncated = true
			resp.ContinuesAt = append(resp.ContinuesAt, c.Client.ID)
			continue
		}
		if slices.ContainsFunc(waits, v.awaitsHiddenLock) {
			// The user may not see a nested job that waits there either, so the link names c.
			waiter := &pb.Waiter{Session: wire.Session(c.Client)}
			page.Add(&pb.GetWaitChainResponse_Link{Waiter: waiter, Lock: &pb.Lock{Name: access.Redacted}})
		}
		for _, w := range slices.DeleteFunc(waits, v.awaitsHiddenLock) {
			link := new(pb.GetWaitChainResponse_Link)
			if w.Client != c.Client {
				link.ParentId = c.Client.ID
				v.origins = append(v.origins, w.Waiting)
			}
			l := v.state.Lock(w.Waiting)
			query := lockactor.Describe{MaxHolders: wire.MaxSummaryItems, MaxWaiters: wire.MaxSummaryItems, Waiter: w.Client}
			lock, d := v.tracedLock(l, query)
			link.Lock = lock
			link.Waiter = v.waiter(d.Request, d.Position)
			page.Add(link)
			resp.Truncated = resp.Truncated || l.Holders > wire.MaxSummaryItems
			for i, h := range lock.Holders {
				if !h.Circular {
					pending = append(pending, v.state.SessionOf(d.Holders[i].Client))
				}
			}
		}
	}
	resp.Links = page.Items
}

// A chainRoot is a root blocker of one session. Its lease is nil for a pause.
type chainRoot struct {
	lock       machine.LockInfo
	lease      *lease.Entry
	minHold    bool
	cycle      bool
	limit      uint32
	otherQueue bool
}

// A rootList collects the root blockers of one session from a finished survey.
type rootList struct {
	*view
	seen          map[*queue]bool
	paused        map[string]bool // the pools whose pause is listed
	roots, cycles []chainRoot
}

// addRoots adds the root blockers of start.
func (v *view) addRoots(resp *pb.GetWaitChainResponse, start machine.SessionInfo) {
	s := v.newSurvey()
	waits, _ := s.follow(s.blockerOf(start.Client))
	v.cost += s.examined * wire.ExaminedItemBytes

	list := rootList{view: v, seen: make(map[*queue]bool), paused: make(map[string]bool)}
	list.addNeededPools(start)
	list.addWaits(waits)
	roots := append(list.roots, list.cycles...)
	resp.RootCount = uint32(len(roots))
	resp.Truncated = s.truncated
	for _, r := range roots[:min(len(roots), wire.MaxSummaryItems)] {
		out := &pb.GetWaitChainResponse_Root{
			Lock:       v.describedLock(r.lock, new(lockactor.Description)),
			Limit:      r.limit,
			Cycle:      r.cycle,
			OtherQueue: r.otherQueue,
		}
		if r.minHold {
			out.Lock.MinHold = v.MinHold(r.lease)
		} else if r.lease != nil {
			out.Holder = v.Holder(r.lease)
		}
		resp.Roots = append(resp.Roots, out)
	}
}

// addNeededPools adds the paused pools of which c still needs a slot. It may be queued for another
// lock, but stopping that lock's holder would not start it.
func (r *rootList) addNeededPools(c machine.SessionInfo) {
	if c.Waiting == "" {
		return
	}
	last := &c.Session.Last
	for _, claim := range last.Claims[len(last.Tokens):] {
		r.cost += wire.ExaminedItemBytes
		if l := r.state.Lock(claim.Lock); r.sees(l.Name) && l.Size.Pauses(&claim.Options) {
			r.addPause(l, l.Name != c.Waiting)
		}
	}
}

func (r *rootList) addPause(l machine.LockInfo, otherQueue bool) {
	if !r.paused[l.Name] {
		r.paused[l.Name] = true
		r.roots = append(r.roots, chainRoot{lock: l, otherQueue: otherQueue})
	}
}

// addWaits adds the roots behind waits, depth first. The oldest holder of a lock comes first,
// because it is the most likely to be stuck.
func (r *rootList) addWaits(waits []wait) {
	for _, w := range waits {
		q := w.queue
		limit := w.limit()
		if !r.paused[q.lock.Name] && r.waitsForPause(w) {
			r.addPause(q.lock, false)
		}
		if r.seen[q] {
			continue
		}
		r.seen[q] = true
		for _, h := range q.holds {
			b := h.blocker
			root := chainRoot{lock: q.lock, lease: h.lease, minHold: b.minHold != nil, cycle: h.cycle, limit: limit}
			switch {
			case h.cycle:
				r.cycles = append(r.cycles, root)
			case b.root && !b.hidden && !b.isPause():
				r.roots = append(r.roots, root)
			}
			r.addWaits(h.next)
		}
	}
}

// waitsForPause reports whether a pause would keep w waiting after all the holders of its lock had
// left. That is so if w wants a slot, or is queued behind a request that does, because no request
// overtakes a paused one (N16).
func (r *rootList) waitsForPause(w wait) bool {
	l := w.queue.lock
	if !l.Size.Paused() {
		return false
	}
	if w.limit() > 0 {
		return true
	}
	d := r.describe(l, lockactor.Describe{MaxWaiters: wire.MaxSummaryItems, Waiter: w.waiter.Client})
	ahead := d.Waiters[:min(d.Position, len(d.Waiters))]
	return slices.ContainsFunc(ahead, func(e lease.Entry) bool { return e.Limit > 0 })
}

// limit returns the limit that the waiter asks for in the queue of w.
func (w wait) limit() uint32 {
	claims := w.waiter.Session.Last.Claims
	return claims[slices.IndexFunc(claims, func(c lease.Claim) bool { return c.Lock == w.waiter.Waiting })].Limit
}
