package feed

import (
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file counts the grants and waits of the last few minutes, so that the console can draw its
// charts without a metrics server.

// SamplePeriod is the time that one sample covers.
const SamplePeriod = 5 * time.Second

const numSamples = 60

// activity is a ring of the current sample and the numSamples before it.
type activity struct {
	samples [numSamples + 1]sample
	// frozen is for how long the engine's clock has stood still in all outages. The periods go on
	// during an outage, so that a sample's position tells its time of day.
	frozen time.Duration
}

type sample struct {
	period    int64 // counted from instant 0
	grants    uint32
	requests  uint32  // a set has several grants, but one wait (N15)
	totalWait float64 // in nanoseconds; an int64 could overflow
	maxWait   time.Duration
}

func (a *activity) periodOf(t lease.Instant) int64 {
	return int64((time.Duration(t) + a.frozen) / SamplePeriod)
}

func (a *activity) slot(period int64) *sample { return &a.samples[period%int64(len(a.samples))] }

// record counts e if it is a grant.
func (a *activity) record(e *lease.Event, outages *outageTracker) {
	if e.Type != lease.EventGranted {
		return
	}
	period := a.periodOf(e.At)
	s := a.slot(period)
	if s.period != period {
		*s = sample{period: period}
	}
	s.grants++
	if e.Partial {
		return
	}
	s.requests++
	if e.Waited > 0 {
		waited := outages.length(span{e.At.Add(-e.Waited), e.At})
		s.totalWait += float64(waited)
		s.maxWait = max(s.maxWait, waited)
	}
}

// Samples returns the grants and waits of the last 60 periods that are complete at now, oldest
// first (A6).
func (f *Feed) Samples(now lease.Instant) []*pb.GetStatsResponse_Sample {
	var out []*pb.GetStatsResponse_Sample
	current := f.activity.periodOf(now)
	for period := current - numSamples; period < current; period++ {
		var s sample
		// The slot of a period without grants still holds an older sample.
		if period >= 0 && f.activity.slot(period).period == period {
			s = *f.activity.slot(period)
		}
		meanWait := s.totalWait / float64(max(s.requests, 1))
		out = append(out, &pb.GetStatsResponse_Sample{
			Grants:   s.grants,
			MeanWait: durationpb.New(time.Duration(meanWait)),
			MaxWait:  durationpb.New(s.maxWait),
		})
	}
	return out
}
