package machine

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/lockactor"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/internal/wire"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// maxSurveyed limits the locks and holders that GetStats examines, and so the time for which it
// delays other requests.
const maxSurveyed = wire.MaxPageBytes / wire.ExaminedItemBytes

func (v view) getStats() *pb.Response {
	live := v.m.live
	resp := new(pb.GetStatsResponse)
	s := survey{view: v, chains: make(map[*lockRecord]chain), byClient: make(map[*lease.Client]*blocker)}
	visit := func(lock string) bool {
		s.visit(v.m.locks.get(lock))
		return !s.truncated
	}
	if v.sees("") {
		resp.Totals = &pb.GetStatsResponse_Totals{
			Sessions:       uint32(v.m.clients.len()),
			HeldLocks:      uint32(live.locks.inUse.Len()),
			ContendedLocks: uint32(live.locks.contended.Len()),
			Waiters:        uint32(v.m.waiters),
		}
		live.locks.queues.Ascend(func(q queueKey) bool { return visit(q.lock) })
		resp.Totals.LongestWait = durationpb.New(s.longestWait())
	} else {
		for _, prefix := range v.user.Visible("") {
			live.locks.contended.AscendGreaterOrEqual(prefix, func(lock string) bool {
				return strings.HasPrefix(lock, prefix) && visit(lock)
			})
		}
	}
	v.m.queryCost += s.examined * wire.ExaminedItemBytes
	resp.Blockers = s.rank(1, func(b *blocker) int { return b.waiters })
	resp.Roots = s.rank(2, func(b *blocker) int { return b.chainLength })
	resp.Truncated = s.truncated
	return &pb.Response{Result: &pb.Response_GetStats{GetStats: resp}}
}

// A survey finds the sessions and minimum holds that block others. It looks only at contended
// locks, once each.
type survey struct {
	view
	chains    map[*lockRecord]chain // the longest chain that starts at each visited lock
	blockers  []*blocker
	byClient  map[*lease.Client]*blocker
	examined  int
	truncated bool
}

// A chain is a sequence of sessions, each waiting for the next. The last one waits for root.
type chain struct {
	length int
	root   *blocker
}

// A blocker is a session or a minimum hold.
type blocker struct {
	client      *clientRecord // nil for a minimum hold
	minHold     *lease.Lease  // nil for a session
	age         lease.Age
	lock        *lockRecord // of the blocker's locks, the one with the longest queue
	waiters     int
	since       lease.Instant // when the earliest waiter was queued
	chainLength int
	chainStart  *lease.Client
}

// visit credits the holders of a contended lock with its waiters, and returns the longest chain
// that starts with one of those waiters. It ignores chains that it cannot follow to their end
// within maxSurveyed, and returns the zero chain if no other chain remains. The recursion
// terminates because the wait-for graph has no cycle between commands (D3).
func (s *survey) visit(l *lockRecord) chain {
	longest, visited := s.chains[l]
	if visited {
		return longest
	}
	if s.examined >= maxSurveyed {
		s.truncated = true
		return chain{}
	}
	d := s.m.describeLock(l, lockactor.Describe{MaxHolders: MaxSummaryItems, MaxWaiters: 1})
	s.examined += 1 + len(d.Holders)
	head := &d.Waiters[0]
	if d.MinHold != nil {
		// A minimum hold ends the chain. It expires at its deadline, even if its session is now
		// waiting for another lock.
		b := &blocker{minHold: d.MinHold, age: d.MinHold.Client.Age, lock: l, waiters: l.Waiters, since: head.Since}
		s.blockers = append(s.blockers, b)
		longest = chain{1, b}
	}
	for _, h := range d.Holders {
		b := s.credit(h.Client, l, head.Since)
		rest := chain{root: b}
		if next := b.client.Waiting; next != "" && s.sees(next) {
			rest = s.visit(s.m.locks.get(next))
		}
		if rest.root != nil && rest.length >= longest.length {
			longest = chain{rest.length + 1, rest.root}
		}
	}
	if root := longest.root; root != nil && longest.length > root.chainLength {
		root.chainLength = longest.length
		root.chainStart = head.Client
	}
	s.chains[l] = longest
	return longest
}

// credit attributes the waiters of l to one of its holders. The argument since is when the first
// waiter was queued.
func (s *survey) credit(holder *lease.Client, l *lockRecord, since lease.Instant) *blocker {
	b := s.byClient[holder]
	if b == nil {
		b = &blocker{client: s.m.clients.at(holder.Index), age: holder.Age, lock: l, since: since}
		s.byClient[holder] = b
		s.blockers = append(s.blockers, b)
	}
	if l.Waiters > b.lock.Waiters {
		b.lock = l
	}
	b.waiters += l.Waiters
	b.since = min(b.since, since)
	return b
}

// longestWait returns the longest time that a request for a visited lock has been queued.
func (s *survey) longestWait() time.Duration {
	now := max(s.at, s.m.now)
	earliest := now
	for _, b := range s.blockers {
		earliest = min(earliest, b.since)
	}
	return time.Duration(now.Sub(earliest))
}

// rank returns the blockers with the highest scores, omitting those below minScore.
func (s *survey) rank(minScore int, score func(*blocker) int) (out []*pb.GetStatsResponse_Blocker) {
	ranked := slices.DeleteFunc(slices.Clone(s.blockers), func(b *blocker) bool { return score(b) < minScore })
	slices.SortFunc(ranked, func(a, b *blocker) int {
		return cmp.Or(score(b)-score(a), cmp.Compare(a.since, b.since), cmp.Compare(a.age, b.age))
	})
	for _, b := range ranked[:min(len(ranked), MaxSummaryItems)] {
		entry := &pb.GetStatsResponse_Blocker{
			Lock:          b.lock.name,
			MinHold:       s.minHold(b.minHold),
			DirectWaiters: uint32(b.waiters),
			LongestWait:   s.since(b.since),
			ChainLength:   uint32(b.chainLength),
			ChainStart:    wire.Session(b.chainStart),
		}
		if b.client != nil {
			entry.Holder = s.holder(s.m.leaseOf(b.client, entry.Lock))
			entry.WaitingFor = s.waitingFor(b.client)
		}
		out = append(out, entry)
	}
	return out
}
