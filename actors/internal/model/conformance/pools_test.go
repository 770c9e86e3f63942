package conformance

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/leasekeeper/lkactor/actors/internal/model/randomlog"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// TestN16_ResizeSparesRunningJobs checks the purpose of the rule, without the model. A pause or a
// raise aborts no session, and only victims lose a lease that their job may be using.
func TestN16_ResizeSparesRunningJobs(t *testing.T) {
	t.Parallel()
	var counts resizeCounts
	profiles := slices.DeleteFunc(slices.Clone(randomlog.LiveProfiles), func(p randomlog.LiveProfile) bool {
		return !slices.Contains([]string{"resized pools", "resized sets", "crowded pool"}, p.Name)
	})
	checkProfiles(t, 25, profiles, func(log []*pb.Command) error {
		d := newDriver()
		for i, cmd := range log {
			if cmd.GetRequest().GetResize() == nil {
				d.apply(cmd)
				continue
			}
			if err := d.checkResize(cmd, &counts); err != nil {
				return fmt.Errorf("command %d: %w", i, err)
			}
		}
		return nil
	})
	t.Logf("%+v", counts)
	if min(counts.pauses, counts.raises, counts.victims) == 0 {
		t.Error("the logs lack a pause, a raise or a victim of a resize")
	}
}

type resizeCounts struct {
	pauses, raises int // of locks with waiters
	victims        int
}

// checkResize applies a Resize, and returns an error if it harms a session that it must spare.
func (d *driver) checkResize(cmd *pb.Command, counts *resizeCounts) error {
	// What expires before the command is not its doing.
	d.apply(&pb.Command{Time: cmd.Time, Kind: &pb.Command_Tick_{Tick: &pb.Command_Tick{}}})
	req := cmd.GetRequest().GetResize()
	before := d.do("", &pb.GetLockRequest{Lock: req.Lock}).GetGetLock().GetLock()
	inUse := d.leasesInUse()
	got := d.apply(cmd)
	if got.response.GetError() != nil {
		return compareEvents(got.events, nil)
	}

	pauses := req.Size != nil && *req.Size == 0
	raises := before.GetSize() > 0 && req.GetSize() >= before.GetSize()
	if pauses && len(got.events) != 1 {
		return fmt.Errorf("a pause has caused the events %v", got.events)
	}
	victims := map[string]bool{}
	for _, e := range got.events {
		switch e.Type {
		case pb.EventType_EVENT_TYPE_DEADLOCK:
			victims[e.Session.Id] = true
			// Without closed_by, a set has closed the deadlock at its turn, as it might after a
			// release.
			if e.ClosedBy == nil {
				continue
			}
			counts.victims++
			if raises {
				return fmt.Errorf("a raise has aborted a session: %v", e)
			}
		case pb.EventType_EVENT_TYPE_REVOKED, pb.EventType_EVENT_TYPE_LEASE_ENDED:
			revokesVictim := e.Type == pb.EventType_EVENT_TYPE_REVOKED && victims[e.Session.Id]
			if inUse[leaseID{e.Lock, e.Token}] && !revokesVictim {
				return fmt.Errorf("a resize has taken a lease from its job: %v", e)
			}
		}
	}

	if pauses && before.WaiterCount > 0 {
		counts.pauses++
	}
	if raises && before.WaiterCount > 0 {
		counts.raises++
	}
	return nil
}

type leaseID struct {
	lock  string
	token int64
}

// leasesInUse returns all leases but those that a waiting set keeps, which no job has seen (N15).
func (d *driver) leasesInUse() map[leaseID]bool {
	inUse := map[leaseID]bool{}
	for _, listed := range d.do("", &pb.ListSessionsRequest{}).GetListSessions().Sessions {
		s := d.do("", &pb.GetSessionRequest{SessionId: listed.Info.Id}).GetGetSession().Session
		kept := map[string]bool{}
		for _, r := range s.Requested {
			kept[r.Lock] = r.State == pb.RequestedLock_STATE_KEPT
		}
		for _, l := range s.Leases {
			inUse[leaseID{l.Lock, l.Token}] = !kept[l.Lock]
		}
	}
	return inUse
}

// TestN16_JobsFinishWhilePoolsAreResized runs jobs that discover locks, while an admin resizes and
// pauses the pools. No session expires, so a waiter that is left behind would stay.
func TestN16_JobsFinishWhilePoolsAreResized(t *testing.T) {
	t.Parallel()
	var total jobCounts
	for _, seed := range seeds(8) {
		if err := runJobs(seed, jobMix{discover: 25, resize: 40}, &total); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
	t.Logf("%+v", total)
	if total.victims == 0 || total.standstills == 0 {
		t.Error("the jobs lack a deadlock, or a pause that stops them all")
	}
}

// endPauses gives each paused pool a positive size or none, and reports whether there was one.
func (d *driver) endPauses() (ended bool) {
	sizes := []*uint32{nil, new(uint32(1)), new(uint32(2)), new(uint32(math.MaxUint32))}
	for _, lock := range d.do("", &pb.ListLocksRequest{Sized: true}).GetListLocks().Locks {
		if lock.GetSize() == 0 {
			d.do("", &pb.ResizeRequest{Lock: lock.Name, Size: sizes[d.revision%uint64(len(sizes))]})
			ended = true
		}
	}
	return ended
}
