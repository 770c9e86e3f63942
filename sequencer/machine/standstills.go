package machine

import (
	"errors"
	"slices"
	"sort"
	"time"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// maxStandstills is the number of standstills that a machine remembers. Every restart adds one, and
// an election may.
const maxStandstills = 1000

// Standstills are the latest outages in which the clock of a live machine stood still (E5). They
// affect no result, but snapshots include them, because a lease or a pool's size can outlast many
// restarts. A value never changes, so it is safe for concurrent use. The zero value has none.
type Standstills struct {
	knownFrom lease.Instant
	list      []standstill // oldest first
}

type standstill struct {
	end    lease.Instant // the time of the first command after it
	length time.Duration
	total  time.Duration // its length plus those of the earlier ones
}

// Standstills returns the standstills of a live machine.
func (m *Machine) Standstills() Standstills { return m.live.standstills }

// StandstillsWith returns the standstills that a live machine will have once it has applied cmd.
func (m *Machine) StandstillsWith(cmd *pb.Command) Standstills {
	tick := cmd.GetTick()
	if !tick.GetNewLeader() || !tick.WallTime.IsValid() || m.live.epoch == nil {
		return m.live.standstills
	}
	// The clock stood still for as long as it now lags behind the new leader's wall clock.
	end := max(m.now, lease.Instant(cmd.Time))
	return m.live.standstills.with(end, tick.WallTime.AsTime().Sub(m.live.epoch.Add(time.Duration(end))))
}

// KnownFrom returns the instant after which no standstill is missing. A duration that begins
// earlier may be too short.
func (s Standstills) KnownFrom() lease.Instant { return s.knownFrom }

// Elapsed converts an instant to a clock that keeps running during the standstills. Only the
// differences between its results are meaningful.
func (s Standstills) Elapsed(at lease.Instant) time.Duration {
	next := sort.Search(len(s.list), func(i int) bool { return s.list[i].end > at })
	switch {
	case next > 0:
		return time.Duration(at) + s.list[next-1].total
	case len(s.list) > 0:
		return time.Duration(at) + s.list[0].total - s.list[0].length
	}
	return time.Duration(at)
}

// Between returns the time between two instants, including the standstills.
func (s Standstills) Between(from, to lease.Instant) time.Duration {
	return s.Elapsed(to) - s.Elapsed(from)
}

// with returns s with another standstill, which must not end before the last one.
func (s Standstills) with(end lease.Instant, length time.Duration) Standstills {
	if length <= 0 {
		return s
	}
	next := standstill{end: end, length: length, total: length}
	if n := len(s.list); n > 0 {
		next.total += s.list[n-1].total
	}
	if len(s.list) == maxStandstills {
		s.knownFrom = max(s.knownFrom, s.list[0].end)
		s.list = s.list[1:]
	}
	s.list = append(slices.Clip(s.list), next)
	return s
}

func (s Standstills) toProto() *pb.Standstills {
	out := &pb.Standstills{KnownFrom: int64(s.knownFrom)}
	for _, x := range s.list {
		out.List = append(out.List, &pb.Standstills_Standstill{End: int64(x.end), Length: int64(x.length)})
	}
	return out
}

// restoreStandstills validates and converts the standstills of a snapshot that was taken at now.
func restoreStandstills(stored *pb.Standstills, now lease.Instant) (Standstills, error) {
	if stored == nil {
		return Standstills{knownFrom: now}, nil
	}
	s := Standstills{knownFrom: lease.Instant(stored.KnownFrom)}
	if s.knownFrom < 0 || s.knownFrom > now {
		return s, errors.New("the start of the clock's standstills is out of range")
	}
	var previous lease.Instant
	for _, x := range stored.List {
		end := lease.Instant(x.End)
		if end < previous || end > now || x.Length <= 0 {
			return s, errors.New("a standstill of the clock is out of order or out of range")
		}
		s = s.with(end, time.Duration(x.Length))
		previous = end
	}
	return s, nil
}
