package feed

import (
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file converts the engine's instants for responses. The engine's clock stands still during an
// outage (E5), but the times and durations that people read must agree with the wall clock.

// Since returns the time from which the feed has seen the events of m, or nil if it is unknown.
func (f *Feed) Since(m *machine.Machine) *timestamppb.Timestamp {
	if f.since.IsZero() {
		return f.Clock(m).wall(m.Now())
	}
	return timestamppb.New(f.since)
}

// AddTimes says when the leases and waits began. Their durations must end at now, and include
// the outages.
func (c Clock) AddTimes(holders []*pb.Holder, waiters []*pb.Waiter, now lease.Instant) {
	if c.epoch == nil {
		return
	}
	end := c.epoch.Add(time.Duration(now))
	before := func(d *durationpb.Duration) *timestamppb.Timestamp {
		return timestamppb.New(end.Add(-d.AsDuration()).Truncate(precision))
	}
	for _, h := range holders {
		h.Since = before(h.HeldFor)
	}
	for _, w := range waiters {
		w.Since = before(w.WaitedFor)
	}
}
