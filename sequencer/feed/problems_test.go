package feed

import (
	"slices"
	"testing"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/machine/machinetest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func newObservedFleet(t *testing.T) (*machinetest.Fleet, *Feed) {
	fleet := machinetest.NewFleet(t)
	f := New(0)
	fleet.Observe(machine.Observer{Event: func(e *lease.Event) { f.Add(e, nil) }})
	return fleet, f
}

func viewerOf(prefix string) *access.User {
	return &access.User{Name: "viewer", Roles: map[string]access.Role{prefix: access.RoleViewer}}
}

func (f *Feed) problemsFor(user *access.User, lock, session string) *pb.ListProblemsResponse {
	resp, _ := f.ListProblems(&pb.ListProblemsRequest{Lock: lock, SessionId: session}, 0, user)
	return resp.GetListProblems()
}

func TestA6_DeadlockConcernsItsCycleAndTheVictimsLocks(t *testing.T) {
	fleet, f := newObservedFleet(t)
	fleet.Acquire("older", "a/1", "a/other")
	fleet.Acquire("victim", "a/2", "b/aside")
	fleet.Acquire("older", "a/2")
	fleet.Acquire("victim", "a/1")

	for lock, want := range map[string]int{"a/1": 1, "a/2": 1, "b/aside": 1, "a/other": 0, "a/": 0} {
		if got := f.problemsFor(access.Local(), lock, "").Deadlocks; len(got) != want {
			t.Errorf("lock %s: got %v, want %d deadlocks", lock, got, want)
		}
	}
	for session, want := range map[string]int{"older": 1, "victim": 1, "other": 0} {
		if got := f.problemsFor(access.Local(), "", session).Deadlocks; len(got) != want {
			t.Errorf("session %s: got %v, want %d deadlocks", session, got, want)
		}
	}

	got := f.problemsFor(viewerOf("b/"), "b/aside", "").Deadlocks
	if len(got) != 1 || got[0].Lock != access.Redacted || !slices.Equal(got[0].Locks, []string{"b/aside"}) {
		t.Errorf("with a role on one lock: got %v, want the deadlock without the other locks", got)
	}
	if got := f.problemsFor(viewerOf("b/"), "a/1", "").Deadlocks; got != nil {
		t.Errorf("a hidden lock: got %v", got)
	}
}

func TestA6_OutcomesOfJobs(t *testing.T) {
	fleet, f := newObservedFleet(t)
	for _, kind := range []pb.OutcomeKind{pb.OutcomeKind_OUTCOME_KIND_SUCCEEDED, pb.OutcomeKind_OUTCOME_KIND_FAILED, 99} {
		fleet.AcquireSet(kind.String(), "a/L", "b/L")
		req := &pb.CloseSessionRequest{SessionId: kind.String(), Outcome: &pb.Outcome{Kind: kind}, HeldLeases: 2}
		fleet.Send(&pb.Request{Op: &pb.Request_CloseSession{CloseSession: req}})
	}

	var kinds []pb.OutcomeKind
	for _, interval := range f.Timeline("b/L", 0) {
		kinds = append(kinds, interval.Outcome.GetKind())
	}
	if want := []pb.OutcomeKind{1, 2, 0}; !slices.Equal(kinds, want) {
		t.Errorf("the timeline has %v, want %v", kinds, want)
	}
	got := f.problemsFor(viewerOf("b/"), "", "").FailedJobs
	if len(got) != 1 || got[0].Session.Name != "OUTCOME_KIND_FAILED" || !slices.Equal(got[0].Locks, []string{"b/L"}) {
		t.Errorf("got %v, want the failed job with its visible lock", got)
	}
	if got := f.problemsFor(viewerOf("c/"), "", "").FailedJobs; got != nil {
		t.Errorf("without a role on its locks: got %v", got)
	}
}
