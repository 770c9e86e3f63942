package query

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/internal/wire"
	"github.com/leasekeeper/lkactor/sequencer/machine/machinetest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

var getStats = &pb.Request{Op: &pb.Request_GetStats{}}

var teamViewer = &access.User{Name: "team", Roles: map[string]access.Role{"team/": access.RoleViewer}}

func statsOf(f *machinetest.Fleet, user *access.User) *pb.GetStatsResponse {
	resp, _ := Answer(f.Reader(), getStats, f.Now(), user)
	return resp.GetGetStats()
}

func describeBlocker(b *pb.GetStatsResponse_Blocker) string {
	name := b.Holder.GetSession().GetName()
	if b.MinHold != nil {
		name += "min-hold:" + b.MinHold.Session.Name
	}
	return fmt.Sprintf("%s holds=%s waiters=%d wait=%v awaits=%s chain=%d,%s", name, b.Lock,
		b.DirectWaiters, b.LongestWait.AsDuration(), b.WaitingFor, b.ChainLength, b.ChainStart.GetName())
}

func TestA6_StatsListRootsAndTotals(t *testing.T) {
	f := machinetest.NewFleet(t)
	f.Queue("early", 1)
	f.Sleep(time.Second)
	f.Queue("a", 1)
	f.Queue("b", 2)
	f.Acquire("both", "team/x", "team/y", "idle")
	f.Acquire("1", "team/x")
	f.Acquire("2", "team/y")
	f.Acquire("3", "team/y")
	f.Acquire("both", "a")
	f.Queue("gone", 5)
	for i := range 5 {
		f.Close(fmt.Sprint("gone-waiter", i))
	}
	stats := statsOf(f, access.Local())
	machinetest.WantLines(t, stats.Roots, describeBlocker,
		"early holds=early waiters=1 wait=1s awaits= chain=1,early-waiter0",
		"a holds=a waiters=2 wait=0s awaits= chain=2,1",
		"b holds=b waiters=2 wait=0s awaits= chain=1,b-waiter0")
	want := &pb.GetStatsResponse_Totals{
		Sessions:       12,
		HeldLocks:      7,
		ContendedLocks: 5,
		Waiters:        8,
		LongestWait:    durationpb.New(time.Second),
	}
	if !proto.Equal(stats.Totals, want) {
		t.Errorf("got totals %v, want %v", stats.Totals, want)
	}

	stats = statsOf(f, teamViewer)
	machinetest.WantLines(t, stats.Roots, describeBlocker,
		"both holds=team/x waiters=3 wait=0s awaits=(redacted) chain=1,1")
	if stats.Totals != nil || stats.Samples != nil {
		t.Errorf("a user with one prefix got %v", stats)
	}
}

// Both holders of S wait behind the root, so there are two paths to the queue of S.
func TestA6_BlockedSessionsAreCountedOnce(t *testing.T) {
	f := machinetest.NewFleet(t)
	f.Acquire("root", "R")
	for _, reader := range []string{"a", "b"} {
		f.Request(&pb.AcquireRequest{SessionId: reader, Lock: "S", Mode: pb.Mode_MODE_SHARED})
		f.Acquire(reader, "R")
	}
	f.Acquire("c", "C", "S")
	f.Acquire("d", "C")
	f.Queue("other", 1)
	describe := func(b *pb.GetStatsResponse_Blocker) string { return fmt.Sprint(b.Lock, " ", b.Blocked) }
	machinetest.WantLines(t, statsOf(f, access.Local()).Roots, describe, "R 4", "other 1")
}

func TestA6_RootOfAnOutrankedChainIsReported(t *testing.T) {
	f := machinetest.NewFleet(t)
	for i := range 1000 {
		f.Queue(fmt.Sprint("busy", i), 2)
	}
	for _, reader := range []string{"idle reader", "job0"} {
		f.Request(&pb.AcquireRequest{SessionId: reader, Lock: "L0", Mode: pb.Mode_MODE_SHARED})
	}
	f.Acquire("root", "R")
	f.Acquire("job0", "R")
	for i := 1; i < 8; i++ {
		f.Acquire(fmt.Sprint("job", i), fmt.Sprint("L", i), fmt.Sprint("L", i-1))
	}
	machinetest.WantLines(t, statsOf(f, access.Local()).Roots[:1], describeBlocker,
		"root holds=R waiters=1 wait=0s awaits= chain=8,job7")
}

func TestA6_MinimumHoldIsARoot(t *testing.T) {
	f := machinetest.NewFleet(t)
	f.Request(&pb.AcquireRequest{SessionId: "cron", Lock: "M", MinHold: durationpb.New(time.Hour)})
	f.Send(&pb.Request{Op: &pb.Request_Release{Release: &pb.ReleaseRequest{SessionId: "cron", Lock: "M", Token: 1}}})
	f.Acquire("a", "A", "M")
	machinetest.WantLines(t, statsOf(f, access.Local()).Roots, describeBlocker,
		"min-hold:cron holds=M waiters=1 wait=0s awaits= chain=1,a")

	f.Acquire("b", "A")
	f.Acquire("bystander", "B")
	f.Acquire("cron", "B") // does not prolong the hold
	machinetest.WantLines(t, statsOf(f, access.Local()).Roots[:1], describeBlocker,
		"min-hold:cron holds=M waiters=1 wait=0s awaits= chain=2,b")
}

func TestA6_TruncatedChainHasNoRoot(t *testing.T) {
	f := machinetest.NewFleet(t)
	// The budget covers all but the last lock of the chain.
	const last = maxSurveyed / 2
	for i := range last + 1 {
		f.Acquire(fmt.Sprint("job", i), fmt.Sprint("L", i))
	}
	f.Acquire("first", "L0")
	f.Sleep(time.Second)
	for i := range last {
		f.Acquire(fmt.Sprint("job", i), fmt.Sprint("L", i+1))
	}
	if stats := statsOf(f, access.Local()); !stats.Truncated || stats.Roots != nil {
		t.Errorf("got truncated=%v and roots %v, want true and none", stats.Truncated, stats.Roots)
	}
	f.Close("first")
	machinetest.WantLines(t, statsOf(f, access.Local()).Roots, describeBlocker,
		"job4096 holds=L4096 waiters=1 wait=0s awaits= chain=4096,job0")
}

func TestA6_RootsAreRankedByTheLongestWaitBehindThem(t *testing.T) {
	f := machinetest.NewFleet(t)
	f.Acquire("hung", "R", "other")
	f.Acquire("middle", "M")
	f.Acquire("last", "M")
	f.Sleep(time.Second)
	for i := range 6 {
		f.Request(&pb.AcquireRequest{
			SessionId: fmt.Sprint("gpu", i),
			Lock:      "gpus",
			Mode:      pb.Mode_MODE_SHARED,
			Limit:     3,
		})
	}
	f.Sleep(time.Second)
	f.Acquire("middle", "R")
	f.Acquire("1", "other")
	f.Acquire("2", "other")
	describe := func(b *pb.GetStatsResponse_Blocker) string {
		return fmt.Sprint(b.Holder.Session.Name, " ", b.Lock, " ", b.HolderCount, " ", b.LongestWaitBehind.AsDuration())
	}
	stats := statsOf(f, access.Local())
	machinetest.WantLines(t, stats.Roots, describe, "hung R 1 2s", "gpu0 gpus 3 1s")
}

func TestA6_RootBeyondTheFirstHoldersIsFound(t *testing.T) {
	f := machinetest.NewFleet(t)
	f.Acquire("busy", "Z")
	for i := range 11 {
		f.Request(&pb.AcquireRequest{SessionId: fmt.Sprint("r", i), Lock: "R", Mode: pb.Mode_MODE_SHARED})
	}
	f.Acquire("writer", "R")
	for i := range 10 {
		f.Acquire(fmt.Sprint("r", i), "Z")
	}
	machinetest.WantLines(t, statsOf(f, access.Local()).Roots, nameAndLock, "busy Z", "r10 R")
}

func TestA6_HolderOfAListedLockIsShownWithItsOtherLock(t *testing.T) {
	f := machinetest.NewFleet(t)
	for _, id := range []string{"y", "x"} {
		f.Request(&pb.AcquireRequest{SessionId: id, Lock: "S", Mode: pb.Mode_MODE_SHARED})
	}
	f.Acquire("x", "E")
	f.Acquire("w1", "S")
	f.Sleep(time.Second)
	f.Acquire("w2", "E")
	machinetest.WantLines(t, statsOf(f, access.Local()).Roots, nameAndLock, "y S", "x E")
}

func nameAndLock(b *pb.GetStatsResponse_Blocker) string { return b.Holder.Session.Name + " " + b.Lock }

func TestA6_TruncatedSurveyFindsTheOldestWaits(t *testing.T) {
	f := machinetest.NewFleet(t)
	for _, lock := range []string{"secret", "team/z1", "team/z2"} {
		f.Queue(lock, 1)
		f.Sleep(time.Second)
	}
	for i := range maxSurveyed / 2 {
		f.Queue(fmt.Sprint("team/busy", i), 2)
	}
	lockOf := (*pb.GetStatsResponse_Blocker).GetLock
	stats := statsOf(f, access.Local())
	if !stats.Truncated || stats.Totals.LongestWait.AsDuration() != 3*time.Second {
		t.Errorf("got truncated=%v and totals %v", stats.Truncated, stats.Totals)
	}
	machinetest.WantLines(t, stats.Roots[:3], lockOf, "secret", "team/z1", "team/z2")
	machinetest.WantLines(t, statsOf(f, teamViewer).Roots[:2], lockOf, "team/z1", "team/z2")
}

func TestS_StatsExamineOnlyContendedLocks(t *testing.T) {
	f := machinetest.NewFleet(t)
	// Each examined lock has one holder, and costs a message to its actor.
	const lockCost = lockQueryBytes + 2*wire.ExaminedItemBytes
	work := func(user *access.User) (examined int, allocs float64) {
		var cost int
		allocs = testing.AllocsPerRun(1, func() { _, cost = Answer(f.Reader(), getStats, f.Now(), user) })
		return 2 * cost / lockCost, allocs
	}
	f.Queue("team/L", 1)
	f.Queue("z", 2)
	_, before := work(access.Local())
	for i := range 4000 {
		f.Acquire(fmt.Sprint("holder", i%100), fmt.Sprint("team/held", i))
	}
	if examined, allocs := work(access.Local()); examined != 4 || allocs > before+2 {
		t.Errorf("examined %d locks and holders, want 4; made %v allocations, want %v", examined, allocs, before)
	}

	for i := range maxSurveyed {
		f.Queue(fmt.Sprint("contended", i), 1)
	}
	if examined, _ := work(teamViewer); examined != 2 {
		t.Errorf("a user with one contended lock examined %d locks and holders, want 2", examined)
	}
	examined, _ := work(access.Local())
	stats := statsOf(f, access.Local())
	if examined != maxSurveyed || !stats.Truncated {
		t.Errorf("examined %d locks and holders, want %d; truncated=%v",
			examined, maxSurveyed, stats.Truncated)
	}
}

func TestN15_StatsCountWholeWaitsAfterRestore(t *testing.T) {
	f := machinetest.NewFleet(t)
	f.Acquire("first", "a")
	f.AcquireSet("set", "a", "b")
	f.Sleep(5 * time.Second)
	f.Queue("b", 3)
	f.Queue("c", 3)
	f.Close("first")
	restored, err := machinetest.Restore(machinetest.ReadSnapshot(t, f.Snapshot()))
	if err != nil {
		t.Fatal(err)
	}
	f.Machine = restored
	f.Sleep(time.Second)
	describe := func(b *pb.GetStatsResponse_Blocker) string { return b.Lock + " " + b.LongestWait.AsDuration().String() }
	machinetest.WantLines(t, statsOf(f, access.Local()).Roots, describe, "b 6s", "c 1s")
}

func TestN16_PauseIsARootBlocker(t *testing.T) {
	f := machinetest.NewFleet(t)
	f.AcquireSlot("holder", "pool", 1)
	f.Acquire("job", "table")
	f.AcquireSlot("job", "pool", 1)
	f.Acquire("next", "table")
	f.Resize("pool", 1)
	f.Resize("idle", 0)
	describe := func(b *pb.GetStatsResponse_Blocker) string {
		return fmt.Sprintf("%s size=%d blocked=%d", describeBlocker(b), *b.Size, b.Blocked)
	}
	machinetest.WantLines(t, statsOf(f, access.Local()).Roots, describe,
		"holder holds=pool waiters=1 wait=0s awaits= chain=2,next size=1 blocked=2")

	f.Resize("pool", 0)
	const pause = " holds=pool waiters=1 wait=0s awaits= chain=2,next size=0 blocked=2"
	machinetest.WantLines(t, statsOf(f, access.Local()).Roots, describe, pause)
	req := &pb.Request{Op: &pb.Request_GetSession{GetSession: &pb.GetSessionRequest{SessionId: "holder", Blocked: true}}}
	if resp, _ := Answer(f.Reader(), req, f.Now(), access.Local()); len(resp.GetGetSession().Blocked) > 0 {
		t.Errorf("the holder of a paused pool is said to block %v", resp.GetGetSession().Blocked)
	}
	f.Close("holder")
	stats := statsOf(f, access.Local())
	machinetest.WantLines(t, stats.Roots, describe, pause)
	if stats.Totals.HeldLocks != 1 || stats.Totals.PausedPools != 2 {
		t.Errorf("got totals %v, want 1 held lock and 2 paused pools", stats.Totals)
	}
}

func TestN16_PauseDoesNotBlockAnExclusiveRequest(t *testing.T) {
	f := machinetest.NewFleet(t)
	f.AcquireSlot("holder", "pool", 2)
	f.Resize("pool", 0)
	f.Acquire("maintenance", "pool")
	machinetest.WantLines(t, statsOf(f, access.Local()).Roots, describeBlocker,
		"holder holds=pool waiters=1 wait=0s awaits= chain=1,maintenance")
}
