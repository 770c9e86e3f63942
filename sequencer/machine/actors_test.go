package machine_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/lockactor"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/machine/machinetest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/query"
)

func TestS_RepeatedVictimPaysOnlyForNewLeases(t *testing.T) {
	f := machinetest.NewFleet(t)
	f.Acquire("old", "O")
	for i := range 100 {
		f.Acquire("young", fmt.Sprint(i))
	}
	f.Acquire("old", "0")
	f.Acquire("young", "O", "new")

	revocations := 0
	machine.Record(f.Machine).OnRequest = func(request any) {
		if _, ok := request.(*lockactor.Revoke); ok {
			revocations++
		}
	}
	resp := f.Request(&pb.AcquireRequest{SessionId: "young", Lock: "O"})
	if resp.Status != pb.AcquireStatus_ACQUIRE_STATUS_DEADLOCK || revocations != 1 {
		t.Errorf("got %v and %d revocations, want a deadlock that revokes only the new lease", resp.Status, revocations)
	}
}

// Every message to a lock costs two goroutine switches.
func TestUncontendedCycleSendsTwoMessagesToTheLock(t *testing.T) {
	f := machinetest.NewFleet(t)
	f.Acquire("job", "other")
	var got []string
	machine.Record(f.Machine).OnRequest = func(request any) {
		got = append(got, fmt.Sprintf("%T", request))
	}
	f.Acquire("job", "L")
	f.Send(&pb.Request{Op: &pb.Request_Release{Release: &pb.ReleaseRequest{SessionId: "job", Lock: "L", Token: 1}}})
	want := []string{
		"*clientactor.Acquire", "*lockactor.Load", "*clientactor.Notify",
		"*lockactor.Release", "*clientactor.Notify",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got messages %v, want %v", got, want)
	}
}

func TestReadsWakeNoIdleLock(t *testing.T) {
	f := machinetest.NewFleet(t)
	host := machine.Record(f.Machine)
	f.Acquire("job", "L", "M")
	f.Write("L", 1)
	f.Close("job")

	host.OnRequest = func(request any) { t.Errorf("an actor got a %T", request) }
	ask := func(req *pb.Request) *pb.Response {
		resp, _ := query.Answer(f.Reader(), req, f.Now(), access.Local())
		return resp
	}
	value := ask(&pb.Request{Op: &pb.Request_Read{Read: &pb.ReadRequest{Lock: "L", Key: "k"}}})
	if value.GetRead().GetValue() != "v" {
		t.Errorf("got %v, want the value that the actor handed back", value)
	}
	ask(&pb.Request{Op: &pb.Request_GetLock{GetLock: &pb.GetLockRequest{Lock: "L"}}})
	ask(&pb.Request{Op: &pb.Request_ListLocks{}})
	if records := machinetest.ReadSnapshot(t, f.Snapshot()); len(records) != 3 {
		t.Errorf("got %d records, want the engine and two locks", len(records))
	}
}

func TestMoveAndStopLeaveNoActor(t *testing.T) {
	f := machinetest.NewFleet(t)
	first := machine.Record(f.Machine)
	f.Queue("L", 2)
	f.Acquire("gone", "idle")
	f.Close("gone")

	second := machine.Record(f.Machine)
	if first.Running != 0 || second.Running != 5 {
		t.Errorf("got %d old and %d new actors, want none and the graph, a lock and 3 clients",
			first.Running, second.Running)
	}
	f.Close("L")
	f.Stop()
	if second.Running != 0 {
		t.Errorf("%d actors are running after Stop", second.Running)
	}
}

func TestE4_LeastRecentlyUsedIdleLocksAreDropped(t *testing.T) {
	f := machinetest.NewFleet(t)
	use := func(lock string) int64 {
		f.Sleep(time.Millisecond)
		defer f.Close("job")
		return f.Request(&pb.AcquireRequest{SessionId: "job", Lock: lock}).Lease.Token
	}
	token := use("stored")
	f.Write("stored", token)
	use("recent")
	for range 5 {
		use("old")
	}
	for i := range machine.KeptIdleLocks + machine.MinDrop - 2 {
		if f.HasSurplusLocks() {
			t.Fatalf("there is a surplus at %d records", f.Stats().Locks)
		}
		use(fmt.Sprint(i))
		if i == machine.MinDrop {
			use("recent")
		}
	}

	var dropped []string
	f.Observe(machine.Observer{Dropped: func(lock string) { dropped = append(dropped, lock) }})
	surplus := f.SurplusLocks()
	f.Apply(&pb.Command{Kind: &pb.Command_DropLocks_{DropLocks: &pb.Command_DropLocks{Locks: surplus}}})
	if n := f.Stats().Locks; n != machine.KeptIdleLocks+1 || !slices.Equal(dropped, surplus) {
		t.Errorf("got %d records and %d drops, want %d idle ones and one with a value",
			n, len(dropped), machine.KeptIdleLocks)
	}
	for lock, want := range map[string]int64{"stored": 2, "recent": 3, "old": 6, "0": 6, "new": 6} {
		if got := use(lock); got != want {
			t.Errorf("lock %q: got token %d, want %d", lock, got, want)
		}
	}
}
