package query

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/lockactor"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/internal/wire"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file finds the root blockers: the sessions, minimum holds and paused pools that hold others
// up without waiting themselves. A session counts as waiting if one of its nested jobs is. GetStats
// surveys all contended locks, and GetWaitChain those on which one session depends. The sequencer
// serves nothing else in the meantime, so a survey examines a bounded part of the state.

// maxSurveyed limits the locks and holders that a survey examines, and so the time for which it
// delays other requests.
const maxSurveyed = wire.MaxPageBytes / wire.ExaminedItemBytes

// maxExtraHolders is the part of maxSurveyed that may go to locks whose first holders all wait.
const maxExtraHolders = wire.MaxPageItems

// maxOldestRequests is the number of oldest requests with which a survey starts.
const maxOldestRequests = 256

// maxShares is the number of locks that are listed for one root blocker.
const maxShares = 3

func (v *view) getStats() *pb.Response {
	resp := new(pb.GetStatsResponse)
	s := v.newSurvey()

	oldest, since := v.state.OldestWaits(maxOldestRequests)
	v.origins = v.surveyOrigins(oldest)
	for _, lock := range v.origins {
		s.visit(lock)
	}

	if v.sees("") {
		totals := v.state.Totals()
		resp.Totals = &pb.GetStatsResponse_Totals{
			Sessions:       uint32(totals.Sessions),
			HeldLocks:      uint32(totals.HeldLocks),
			PausedPools:    uint32(totals.PausedPools),
			ContendedLocks: uint32(totals.ContendedLocks),
			Waiters:        uint32(totals.Waiters),
			LongestWait:    durationpb.New(0),
		}
		if since != lease.Never {
			resp.Totals.LongestWait = v.Since(since)
		}
	}

	v.cost += s.examined * wire.ExaminedItemBytes
	s.propagate()
	roots := s.rankRoots()
	resp.RootCount = uint32(len(roots))
	for _, h := range worstRoots(roots) {
		resp.Roots = append(resp.Roots, s.root(h))
	}
	resp.Truncated = s.truncated
	return &pb.Response{Result: &pb.Response_GetStats{GetStats: resp}}
}

// surveyOrigins returns the visible locks at which a survey starts. If it leaves any out, it
// returns more than the survey can examine. The locks of the oldest requests come first, so that a
// hung job is found however many busy locks there are.
func (v *view) surveyOrigins(oldest []string) []string {
	origins := slices.DeleteFunc(oldest, func(lock string) bool { return !v.sees(lock) })
	limit := len(origins) + maxSurveyed + 1
	for _, prefix := range access.Visible(v.user, "") {
		for lock := range v.state.ContendedLocks(prefix) {
			if !strings.HasPrefix(lock, prefix) || len(origins) == limit {
				break
			}
			origins = append(origins, lock)
		}
	}
	return origins
}

// A survey finds the sessions, minimum holds and pauses that block others. It looks only at
// contended locks, once each.
type survey struct {
	*view
	queues       map[string]*queue // by lock
	order        []*queue          // each queue comes after those in which its holders wait
	byClient     map[*lease.ClientInfo]*blocker
	examined     int
	extraHolders int
	truncated    bool
}

func (v *view) newSurvey() *survey {
	return &survey{view: v, queues: make(map[string]*queue), byClient: make(map[*lease.ClientInfo]*blocker)}
}

// A backlog describes the sessions that wait behind a lock or a blocker, directly or through other
// sessions.
type backlog struct {
	since       lease.Instant     // when the earliest of them began to wait
	chainLength int               // the number of sessions in the longest wait chain
	chainStart  *lease.ClientInfo // the session at the far end of that chain
}

// merge adds the sessions of other to b. Ties go to the older session, so that the result does not
// depend on the order of the visits.
func (b *backlog) merge(other backlog) {
	b.since = min(b.since, other.since)
	winsTie := other.chainLength == b.chainLength && other.chainStart.Age < b.chainStart.Age
	if other.chainLength > b.chainLength || winsTie {
		b.chainLength = other.chainLength
		b.chainStart = other.chainStart
	}
}

// A queue is a contended lock that the survey has visited.
type queue struct {
	lock     machine.LockInfo
	behind   backlog
	holds    []hold
	upstream []*queue // those whose holders wait here
	visiting bool     // the survey is still following its holders
}

// A wait is a request that holds a session up: its own, or that of a nested job.
type wait struct {
	waiter machine.SessionInfo
	queue  *queue
}

// A hold is a lease, minimum hold or pause on a contended lock.
type hold struct {
	blocker *blocker
	queue   *queue
	lease   *lease.Entry // empty for a pause
	next    []wait       // what the holder waits for, as far as the survey has followed it
	cycle   bool         // another wait of the holder leads back to queue, which makes this hold a root
}

// preference is 0 for the blocker's oldest hold, and 1 for its others. It is 2 on a cycle, because
// another holder of a semaphore may still free a slot.
func (h hold) preference() int {
	if h.cycle {
		return 2
	}
	if h.queue == h.blocker.oldest.queue {
		return 0
	}
	return 1
}

// A blocker is a session, a minimum hold or a pause.
type blocker struct {
	client  machine.SessionInfo   // zero unless it is a session
	minHold *lease.Entry          // nil unless it is a minimum hold
	root    bool                  // it is not waiting for a lock that the user may see
	hidden  bool                  // it is waiting for a lock that the user may not see
	waits   []machine.SessionInfo // the result of waitsOf, without the hidden ones
	queues  []*queue              // those of the locks that it holds
	waiters int                   // direct waiters only
	since   lease.Instant         // when the earliest direct waiter began to wait
	behind  backlog
	oldest  hold // the hold with the longest wait behind it
}

func (b *blocker) isPause() bool { return b.client.Client == nil && b.minHold == nil }

// visit credits the holders of a contended lock with its waiters, and visits the locks for which
// those holders wait. It returns nil if the survey has reached maxSurveyed.
//
// Deadlocks are broken immediately, so every remaining cycle passes through a circular holder,
// which visit skips (N11), or through a nested job, in which case follow ends the recursion.
func (s *survey) visit(lock string) *queue {
	if q := s.queues[lock]; q != nil {
		return q
	}
	if s.examined >= maxSurveyed || s.searchedTooMuch() {
		s.truncated = true
		return nil
	}

	l := s.state.Lock(lock)
	d := s.describeWithoutCircular(l, wire.MaxSummaryItems)
	s.examined += 1 + len(d.Holders)
	head := &d.Waiters[0]
	q := &queue{lock: l, behind: backlog{since: head.Since, chainLength: 1, chainStart: head.Client}}
	s.queues[lock] = q
	q.visiting = true
	switch {
	case l.Size.Pauses(&head.Options):
		// The queue would not move if every holder left, so none of them is a blocker.
		b := newBlocker()
		b.root = true
		q.holds = append(q.holds, b.credit(q, new(lease.Entry)))
	case d.MinHold != nil:
		// A minimum hold ends the chain. It expires at its deadline, even if its session is now
		// waiting for another lock.
		b := newBlocker()
		b.minHold = d.MinHold
		b.root = true
		q.holds = append(q.holds, b.credit(q, d.MinHold))
	default:
		s.visitHolders(q, d.Holders)
	}
	q.visiting = false
	s.order = append(s.order, q)
	return q
}

// visitHolders credits the waiters of q to the lock's holders, and visits the queues in which those
// wait. holders lists the first holders; if none of them is a root, it fetches more.
func (s *survey) visitHolders(q *queue, holders []lease.Entry) {
	isRoot := func(holder lease.Entry) bool { return s.blockerOf(holder.Client).root }
	limit := min(maxExtraHolders-s.extraHolders, q.lock.Holders)
	if limit > len(holders) && !slices.ContainsFunc(holders, isRoot) {
		// The first holders are all waiting, so the one that holds them up may be further down.
		holders = s.describeWithoutCircular(q.lock, limit).Holders
		s.examined += len(holders)
		s.extraHolders += len(holders)
	}

	for _, holder := range holders {
		b := s.blockerOf(holder.Client)
		h := b.credit(q, &holder)
		h.next, h.cycle = s.follow(b)
		q.holds = append(q.holds, h)
	}
}

// follow visits the queues in which b and its nested jobs wait. It leaves out those that lead back
// to a queue that is being visited, and reports whether there are any.
func (s *survey) follow(b *blocker) (next []wait, cycle bool) {
	for _, w := range b.waits {
		if w.Client != b.client.Client {
			if s.examined >= maxSurveyed {
				s.truncated = true
				break
			}
			s.examined++
			if s.queues[w.Waiting] == nil {
				s.origins = append(s.origins, w.Waiting)
			}
		}
		q := s.visit(w.Waiting)
		if q != nil && q.visiting {
			cycle = true
		} else if q != nil {
			next = append(next, wait{waiter: w, queue: q})
		}
	}
	return next, cycle
}

// describeWithoutCircular returns the first waiter of a lock, and up to limit of the holders that
// it depends on.
func (s *survey) describeWithoutCircular(l machine.LockInfo, limit int) *lockactor.Description {
	d, circular := s.describeBlockers(l, lockactor.Describe{MaxHolders: limit, MaxWaiters: 1})
	d.Holders = slices.DeleteFunc(d.Holders, func(h lease.Entry) bool { return circular[h.Client] })
	return d
}

func newBlocker() *blocker {
	return &blocker{since: lease.Never, behind: backlog{since: lease.Never}}
}

// blockerOf returns the blocker for a session, and creates it if necessary.
func (s *survey) blockerOf(holder *lease.ClientInfo) *blocker {
	b := s.byClient[holder]
	if b == nil {
		b = newBlocker()
		b.client = s.state.SessionOf(holder)
		waits := s.waitsOf(b.client)
		b.hidden = slices.ContainsFunc(waits, s.awaitsHiddenLock)
		b.waits = slices.DeleteFunc(waits, s.awaitsHiddenLock)
		b.root = len(b.waits) == 0
		s.byClient[holder] = b
	}
	return b
}

// credit attributes the direct waiters of q to b, which holds its lock with the given lease.
func (b *blocker) credit(q *queue, held *lease.Entry) hold {
	b.queues = append(b.queues, q)
	b.waiters += q.lock.Waiters
	b.since = min(b.since, q.behind.since)
	return hold{blocker: b, queue: q, lease: held}
}

// propagate passes the backlog of each queue along the wait chains to the root blockers.
func (s *survey) propagate() {
	// In reverse order, the backlog of a queue is complete before it passes to the queues in which
	// its holders wait.
	for _, q := range slices.Backward(s.order) {
		for _, h := range q.holds {
			b := h.blocker
			winsTie := q.behind.since == b.behind.since && q.lock.Name < b.oldest.queue.lock.Name
			if q.behind.since < b.behind.since || winsTie {
				b.oldest = h
			}
			b.behind.merge(q.behind)
			for _, w := range h.next {
				extended := q.behind
				extended.chainLength++
				w.queue.behind.merge(extended)
				w.queue.upstream = append(w.queue.upstream, q)
			}
		}
	}
}

// rankRoots returns the root blockers, ordered by the longest wait behind them. It lists each lock
// and each blocker once, with its oldest hold if that lock is not listed yet. Of holders that compare
// equal, it lists the one that has held the lock the longest.
func (s *survey) rankRoots() (out []hold) {
	var holds []hold
	for _, q := range s.order {
		for _, h := range q.holds {
			if h.blocker.root || h.cycle {
				holds = append(holds, h)
			}
		}
	}
	slices.SortFunc(holds, func(a, b hold) int {
		return cmp.Or(
			cmp.Compare(a.blocker.behind.since, b.blocker.behind.since),
			cmp.Compare(b.blocker.behind.chainLength, a.blocker.behind.chainLength),
			cmp.Compare(a.preference(), b.preference()),
			strings.Compare(a.queue.lock.Name, b.queue.lock.Name),
			cmp.Compare(a.lease.Token, b.lease.Token))
	})

	described := make(map[*blocker]bool)
	listed := make(map[*queue]bool)
	for _, h := range holds {
		if !listed[h.queue] && !described[h.blocker] {
			described[h.blocker] = true
			listed[h.queue] = true
			out = append(out, h)
		}
	}
	return out
}

// worstRoots chooses the ranked roots to report, and keeps their order. Half are those with the
// longest waits, so that busy locks cannot hide a hung job. The rest block the most sessions.
func worstRoots(ranked []hold) []hold {
	if len(ranked) <= wire.MaxSummaryItems {
		return ranked
	}
	const oldest = wire.MaxSummaryItems / 2
	others := slices.Clone(ranked[oldest:])

	// Many roots can share the queues behind them. Once counting those has cost as much as a
	// survey, the direct waiters must do.
	blocked := make(map[*blocker]int)
	steps := 0
	for _, h := range others {
		b := h.blocker
		blocked[b] = b.waiters
		if b.behind.chainLength > 1 && steps < maxSurveyed {
			counted := make(map[*queue]bool)
			blocked[b] = countWaiters(b.queues, counted)
			for q := range counted {
				steps += len(q.upstream)
			}
		}
	}
	slices.SortStableFunc(others, func(a, b hold) int { return blocked[b.blocker] - blocked[a.blocker] })
	chosen := slices.Concat(ranked[:oldest], others[:wire.MaxSummaryItems-oldest])
	return slices.DeleteFunc(ranked, func(h hold) bool {
		return !slices.ContainsFunc(chosen, func(c hold) bool { return c.queue == h.queue })
	})
}

// root describes a root blocker by one of its holds.
func (s *survey) root(h hold) *pb.GetStatsResponse_Blocker {
	b := h.blocker
	out := &pb.GetStatsResponse_Blocker{
		Lock:              h.queue.lock.Name,
		HolderCount:       uint32(h.queue.lock.Holders),
		MinHold:           s.MinHold(b.minHold),
		DirectWaiters:     uint32(b.waiters),
		Blocked:           uint32(countWaiters(b.queues, make(map[*queue]bool))),
		LongestWait:       s.Since(b.since),
		LongestWaitBehind: s.Since(b.behind.since),
		ChainLength:       uint32(b.behind.chainLength),
		ChainStart:        wire.Session(b.behind.chainStart),
		Size:              wire.Size(h.queue.lock.Size),
		Cycle:             h.cycle,
		Shares:            b.shares(),
	}
	if b.client.Client != nil {
		out.Holder = s.Holder(h.lease)
	}
	if b.root && b.hidden {
		out.WaitingFor = access.Redacted
	}
	return out
}

// shares divides the sessions behind b among its locks, and returns the largest shares. It returns
// nil if b blocks only one lock.
func (b *blocker) shares() (shares []*pb.GetStatsResponse_Share) {
	if len(b.queues) == 1 {
		return nil
	}
	counted := make(map[*queue]bool)
	for i, q := range b.queues {
		if n := countWaiters(b.queues[i:i+1], counted); n > 0 {
			shares = append(shares, &pb.GetStatsResponse_Share{Lock: q.lock.Name, Blocked: uint32(n)})
		}
	}
	slices.SortFunc(shares, func(a, b *pb.GetStatsResponse_Share) int {
		return cmp.Or(cmp.Compare(b.Blocked, a.Blocked), strings.Compare(a.Lock, b.Lock))
	})
	return shares[:min(len(shares), maxShares)]
}

// countWaiters returns the total length of queues and the queues behind them, apart from those
// already counted. A session waits for only one lock, so none is counted twice.
func countWaiters(queues []*queue, counted map[*queue]bool) (n int) {
	for _, q := range queues {
		if !counted[q] {
			counted[q] = true
			n += q.lock.Waiters + countWaiters(q.upstream, counted)
		}
	}
	return n
}
