package sequencer

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const (
	samplePeriod = 5 * time.Second
	numSamples   = 60
	// maxSurveyed limits the locks and holders that GetStats examines, so that it costs no more
	// than listing one page.
	maxSurveyed = maxPageBytes / examinedLeaseBytes
)

// activity is a ring of the current sample and the numSamples before it.
type activity [numSamples + 1]sample

type sample struct {
	period    int64 // counted from instant 0
	grants    uint32
	totalWait float64 // in nanoseconds; an int64 could overflow
	maxWait   lease.Duration
}

func periodOf(t lease.Instant) int64 { return int64(t) / int64(samplePeriod) }

// record counts e if it is a grant.
func (a *activity) record(e *lease.Event) {
	if e.Type != lease.EventGranted {
		return
	}
	period := periodOf(e.At)
	s := &a[period%int64(len(a))]
	if s.period != period {
		*s = sample{period: period}
	}
	s.grants, s.totalWait, s.maxWait = s.grants+1, s.totalWait+float64(e.Waited), max(s.maxWait, e.Waited)
}

// samples returns the periods that are complete at now.
func (a *activity) samples(now lease.Instant) (out []*pb.GetStatsResponse_Sample) {
	for period := periodOf(now) - numSamples; period < periodOf(now); period++ {
		var s sample
		if period >= 0 && a[period%int64(len(a))].period == period {
			s = a[period%int64(len(a))]
		}
		out = append(out, &pb.GetStatsResponse_Sample{
			Grants:   s.grants,
			MeanWait: durationpb.New(time.Duration(s.totalWait / float64(max(s.grants, 1)))),
			MaxWait:  durationpb.New(time.Duration(s.maxWait)),
		})
	}
	return out
}

func (v view) getStats() *pb.Response {
	live := v.m.live
	resp := &pb.GetStatsResponse{SamplePeriod: durationpb.New(samplePeriod)}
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
		resp.Samples = live.activity.samples(v.at)
		live.locks.queues.Ascend(func(q queueKey) bool { return visit(q.lock) })
		resp.Totals.LongestWait = durationpb.New(s.longestWait())
	} else {
		for _, prefix := range v.user.Visible("") {
			live.locks.contended.AscendGreaterOrEqual(prefix, func(lock string) bool {
				return strings.HasPrefix(lock, prefix) && visit(lock)
			})
		}
	}
	live.examined += s.examined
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

// A blocker is a session, or the minimum hold on lock if client is nil.
type blocker struct {
	client      *clientRecord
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
	holders := min(l.NumHolders(), maxSummaryItems)
	s.examined += 1 + holders
	head := first(l.Waiters())
	if hold := l.MinHold(); hold != nil {
		// A minimum hold ends the chain. It expires at its deadline, even if its session is now
		// waiting for another lock.
		b := &blocker{age: hold.Client.Age, lock: l, waiters: l.NumWaiters(), since: head.Since}
		s.blockers, longest = append(s.blockers, b), chain{1, b}
	}
	for h := range l.Holders() {
		if holders--; holders < 0 {
			break
		}
		b := s.credit(h.Client, l, head.Since)
		rest := chain{root: b}
		if next := b.client.Waiting(); next != "" && s.sees(next) {
			rest = s.visit(s.m.locks.get(next))
		}
		if rest.root != nil && rest.length >= longest.length {
			longest = chain{rest.length + 1, rest.root}
		}
	}
	if root := longest.root; root != nil && longest.length > root.chainLength {
		root.chainLength, root.chainStart = longest.length, head.Client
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
		s.byClient[holder], s.blockers = b, append(s.blockers, b)
	}
	if l.NumWaiters() > b.lock.NumWaiters() {
		b.lock = l
	}
	b.waiters, b.since = b.waiters+l.NumWaiters(), min(b.since, since)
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
	for _, b := range ranked[:min(len(ranked), maxSummaryItems)] {
		entry := &pb.GetStatsResponse_Blocker{
			Lock:          b.lock.Name(),
			MinHold:       s.minHold(s.m.peekLock(b.lock.Name())),
			DirectWaiters: uint32(b.waiters),
			LongestWait:   s.since(b.since),
			ChainLength:   uint32(b.chainLength),
			ChainStart:    clientToProto(b.chainStart),
		}
		if b.client != nil {
			entry.Holder, entry.WaitingFor = s.holder(b.client.Lease(entry.Lock)), s.waitingFor(b.client)
		}
		out = append(out, entry)
	}
	return out
}
