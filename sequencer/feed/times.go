package feed

import (
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file adds wall-clock times to the responses that the console shows. A client cannot compute
// them from durations, because the engine's clock stands still during an outage (E5).

// Since returns the time from which the feed has seen the events of m, or nil if it is unknown.
func (f *Feed) Since(m *machine.Machine) *timestamppb.Timestamp {
	if f.since.IsZero() {
		return f.Clock(m).wall(m.Now())
	}
	return timestamppb.New(f.since)
}

// AddTimes says when the leases and waits began. Their durations must end at now.
func (c Clock) AddTimes(holders []*pb.Holder, waiters []*pb.Waiter, now lease.Instant) {
	before := func(d *durationpb.Duration) *timestamppb.Timestamp {
		return c.wall(now.Add(-lease.Duration(d.AsDuration())))
	}
	for _, h := range holders {
		h.Since = before(h.HeldFor)
	}
	for _, w := range waiters {
		w.Since = before(w.WaitedFor)
	}
}
