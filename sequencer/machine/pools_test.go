package machine_test

import (
	"fmt"
	"math"
	"testing"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/machine/machinetest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// poolWithCycles gives a pool n holders that wait for tables, whose n holders wait for the pool.
// One more holder is running, so there is no deadlock until the size is lowered.
func poolWithCycles(t *testing.T, n int) *machinetest.Fleet {
	f := machinetest.NewFleet(t)
	for i := range n + 1 {
		f.AcquireSlot(fmt.Sprint("holder", i), "pool", n+1)
	}
	for i := range n {
		table := fmt.Sprint("table", i)
		f.Acquire(fmt.Sprint("waiter", i), table)
		f.AcquireSlot(fmt.Sprint("waiter", i), "pool", n+1)
		f.Acquire(fmt.Sprint("holder", i), table)
	}
	return f
}

func TestN16_ResizeFindsAllVictimsInOneSearch(t *testing.T) {
	for _, n := range []int{10, 1000} {
		f := poolWithCycles(t, n)
		before := f.Stats().Visits
		if got := f.Resize("pool", 1).VictimCount; int(got) != n {
			t.Errorf("got %d victims, want %d", got, n)
		}
		// Each of the four explanations is a search too.
		if visits := f.Stats().Visits - before; visits > uint64(60*n) {
			t.Errorf("%d victims cost %d visits, want at most 60 each", n, visits)
		}
	}
}

func TestN16_PauseDefersADeadlock(t *testing.T) {
	f := poolWithCycles(t, 2)
	f.Resize("pool", 0)
	f.Close("holder2")
	if resp := f.Resize("pool", 0); resp.VictimCount != 0 || resp.WaiterCount != 2 {
		t.Errorf("during the pause: got %v, want 2 waiters and no victim", resp)
	}
	if resp := f.Resize("pool", 2); resp.VictimCount != 1 {
		t.Errorf("after the pause: got %v, want 1 victim", resp)
	}
}

func TestN16_ResizeSparesASessionThatAnAbortFrees(t *testing.T) {
	f := machinetest.NewFleet(t)
	f.AcquireSlot("holder1", "pool", 5)
	f.AcquireSlot("holder2", "pool", 5)
	f.Resize("pool", 0)
	f.Acquire("spared", "table2")
	f.Acquire("victim", "table1")
	f.AcquireSlot("victim", "pool", 1)
	f.AcquireSlot("spared", "pool", 5)
	f.Acquire("holder1", "table1")
	f.Acquire("holder2", "table2")
	if resp := f.Resize("pool", machinetest.NoSize); resp.VictimCount != 1 || resp.HolderCount != 3 {
		t.Errorf("got %v, want 1 victim and 3 holders", resp)
	}
}

// A request with the limit 1 has the need of an exclusive one, unless a size replaces that limit.
// With the size 2, aborting the exclusive request ahead raises its need, which ends the deadlock.
func TestN16_AbortRaisesANeedToTheSize(t *testing.T) {
	f := machinetest.NewFleet(t)
	f.Resize("table", 2)
	f.AcquireSlot("running", "table", 1)
	f.AcquireSlot("outside", "table", 1)
	for _, holder := range []string{"running", "spared", "victim"} {
		f.AcquireSlot(holder, "pool", 3)
	}
	f.AcquireSlot("outside", "pool", 3)
	f.Acquire("victim", "table")
	f.AcquireSlot("spared", "table", 1)
	if resp := f.Resize("pool", 1); resp.VictimCount != 1 || resp.WaiterCount != 1 {
		t.Errorf("got %v, want 1 victim and 1 waiter", resp)
	}
}

// The graph must not take the limit 1 for an exclusive request, or the highest limit for none.
func TestN16_SizeReplacesExtremeLimits(t *testing.T) {
	for _, test := range []struct{ limit, size, victims int }{{1, 2, 0}, {math.MaxUint32, 1, 1}} {
		f := machinetest.NewFleet(t)
		f.Resize("pool", 2)
		f.AcquireSlot("running", "pool", test.limit)
		f.AcquireSlot("holder", "pool", test.limit)
		f.Acquire("waiter", "table")
		f.AcquireSlot("waiter", "pool", test.limit)
		f.Acquire("holder", "table")
		resp := f.Resize("pool", test.size)
		if int(resp.VictimCount) != test.victims || int(resp.WaiterCount) != 1-test.victims {
			t.Errorf("limit %d: got %v, want %d victims", test.limit, resp, test.victims)
		}
	}
}

func TestN16_RequestThatGivesUpDoesNotChangeTheJobsLimit(t *testing.T) {
	f := machinetest.NewFleet(t)
	f.Resize("pool", 0)
	f.AcquireSlot("job", "pool", 4)
	f.AcquireSlot("stray", "pool", 8)
	f.Close("stray")
	if got := f.Resize("pool", 0).Limit; got != 4 {
		t.Errorf("got the limit %d, want 4", got)
	}
	f.AcquireSlot("newer", "pool", 6)
	if got := f.Resize("pool", 2).Limit; got != 6 {
		t.Errorf("after a grant, got the limit %d, want 6", got)
	}
}

func TestN16_SizesAreLimited(t *testing.T) {
	f := machinetest.NewFleet(t)
	for i := range 10_000 {
		f.Resize(fmt.Sprint(i), 0)
	}
	before := f.Stats()
	req := &pb.ResizeRequest{Lock: "more", Size: new(uint32(1))}
	err := f.Send(&pb.Request{Op: &pb.Request_Resize{Resize: req}}).GetError()
	if err.GetReason() != pb.Reason_REASON_LIMIT_EXCEEDED || err.Field != "sizes" {
		t.Errorf("got %v, want the limit on sizes", err)
	}
	if after := f.Stats(); after.Locks != before.Locks || after.Revision != before.Revision {
		t.Errorf("the rejected resize changed %+v to %+v", before, after)
	}

	f.Resize("more", machinetest.NoSize)
	f.Resize("0", 1)
	f.Resize("1", machinetest.NoSize)
	f.Resize("more", 1)
	if got := f.Stats().PausedPools; got != 9998 {
		t.Errorf("got %d paused pools, want 9998", got)
	}
}

func TestN16_IdlePoolKeepsItsSize(t *testing.T) {
	f := machinetest.NewFleet(t)
	f.AcquireSlot("job", "pool", 4)
	f.Resize("pool", 0)
	f.Close("job")
	f.Apply(&pb.Command{Kind: &pb.Command_DropLocks_{DropLocks: &pb.Command_DropLocks{Locks: []string{"pool"}}}})

	restored, err := machinetest.Restore(machinetest.ReadSnapshot(t, f.Snapshot()))
	if err != nil {
		t.Fatal(err)
	}
	restored.Recover(100)
	f.Machine = restored
	if l := f.Reader().Lock("pool"); l.Limit != 4 || !l.Size.Paused() || f.Stats().PausedPools != 1 {
		t.Errorf("got %+v, want a paused pool with the limit 4", l)
	}
	set := f.Request(&pb.AcquireRequest{SessionId: "set", Locks: []*pb.Claim{
		{Lock: "table"},
		{Lock: "pool", Mode: pb.Mode_MODE_SHARED, Limit: 4},
	}})
	if set.Lock != "pool" || set.Size == nil || f.Lock("table").InUse {
		t.Errorf("got %v, want the set to wait at the paused pool, and to leave the table free", set)
	}
}

func TestN16_RefusalByAPauseIsNotChargedToAHolder(t *testing.T) {
	f := machinetest.NewFleet(t)
	var charged []bool
	f.Observe(machine.Observer{Refused: func(oldest *lease.Entry) { charged = append(charged, oldest != nil) }})
	f.AcquireSlot("holder", "pool", 4)
	for _, size := range []int{1, 0} {
		f.Resize("pool", size)
		f.Request(&pb.AcquireRequest{SessionId: "job", Lock: "pool", Mode: pb.Mode_MODE_SHARED, Limit: 4, NoWait: true})
	}
	f.Request(&pb.AcquireRequest{SessionId: "maintenance", Lock: "pool", NoWait: true})
	if fmt.Sprint(charged) != "[true false true]" {
		t.Errorf("got %v, want all refusals to be charged except that of the paused request", charged)
	}
}

// A pause does not stop an exclusive claim, even if its set asks for a slot of another pool.
func TestN16_RefusalOfASetDependsOnItsClaimOnThePausedPool(t *testing.T) {
	f := machinetest.NewFleet(t)
	var charged []bool
	f.Observe(machine.Observer{Refused: func(oldest *lease.Entry) { charged = append(charged, oldest != nil) }})
	f.AcquireSlot("holder", "paused", 4)
	f.Resize("paused", 0)
	f.Request(&pb.AcquireRequest{SessionId: "maintenance", Locks: []*pb.Claim{
		{Lock: "other", Mode: pb.Mode_MODE_SHARED, Limit: 4},
		{Lock: "paused", NoWait: true},
	}})
	f.Request(&pb.AcquireRequest{SessionId: "job", Locks: []*pb.Claim{
		{Lock: "other"},
		{Lock: "paused", Mode: pb.Mode_MODE_SHARED, Limit: 4, NoWait: true},
	}})
	if fmt.Sprint(charged) != "[true false]" {
		t.Errorf("got %v, want only the refusal of the exclusive claim to be charged", charged)
	}
}
