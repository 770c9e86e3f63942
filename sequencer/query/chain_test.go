package query

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/machine/machinetest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// nest opens a job that is nested in the given parents, and acquires locks.
func nest(f *machinetest.Fleet, parents, job string, locks ...string) {
	f.Metadata = map[string]string{pb.MetadataParents: parents}
	f.Acquire(job, locks...)
	f.Metadata = nil
}

func chainOf(f *machinetest.Fleet, session string, user *access.User) *pb.GetWaitChainResponse {
	req := &pb.Request{Op: &pb.Request_GetWaitChain{GetWaitChain: &pb.GetWaitChainRequest{SessionId: session}}}
	resp, _ := Answer(f.Reader(), req, f.Now(), user)
	return resp.GetGetWaitChain()
}

func wantRoots(t *testing.T, f *machinetest.Fleet, session string, user *access.User, want ...string) {
	t.Helper()
	describe := func(r *pb.GetWaitChainResponse_Root) string {
		text := r.Holder.GetSession().GetName() + " " + r.Lock.Name
		if r.Cycle {
			text += " cycle"
		}
		return text
	}
	machinetest.WantLines(t, chainOf(f, session, user).Roots, describe, want...)
}

func nameAndBlocked(b *pb.GetStatsResponse_Blocker) string {
	return fmt.Sprint(nameAndLock(b), " ", b.Blocked, " ", b.Cycle)
}

func vacuumFleet(t *testing.T) *machinetest.Fleet {
	f := machinetest.NewFleet(t)
	f.Acquire("vacuum", "tables")
	f.Acquire("outer", "team/staging")
	nest(f, "gone outer", "inner", "tables")
	f.Acquire("third", "team/staging")
	return f
}

func TestA6_RootIsFoundThroughANestedJob(t *testing.T) {
	f := vacuumFleet(t)
	restored, err := machinetest.Restore(machinetest.ReadSnapshot(t, f.Snapshot()))
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		wantRoots(t, f, "third", access.Local(), "vacuum tables")
		wantRoots(t, f, "outer", access.Local(), "vacuum tables")
		machinetest.WantLines(t, statsOf(f, access.Local()).Roots, nameAndBlocked, "vacuum tables 2 false")
		f.Machine = restored
	}
	req := &pb.Request{Op: &pb.Request_GetSession{GetSession: &pb.GetSessionRequest{SessionId: "vacuum", Blocked: true}}}
	resp, _ := Answer(f.Reader(), req, f.Now(), access.Local())
	nameOf := func(b *pb.GetSessionResponse_Blocked) string { return b.Waiter.Session.Name }
	machinetest.WantLines(t, resp.GetGetSession().Blocked, nameOf, "inner", "third")

	f.Close("vacuum")
	wantRoots(t, f, "third", access.Local(), "outer team/staging")
}

func TestA6_NestedJobAtAHiddenLockStaysHidden(t *testing.T) {
	f := vacuumFleet(t)
	chain := chainOf(f, "third", teamViewer)
	machinetest.WantLines(t, chain.Links, describeLink, "third team/staging: outer", "outer (redacted):")
	stats := statsOf(f, teamViewer)
	text := prototext.Format(chain) + prototext.Format(stats)
	for _, secret := range []string{"tables", "vacuum", "inner"} {
		if strings.Contains(text, secret) {
			t.Errorf("the responses reveal %s:\n%s", secret, text)
		}
	}
	if len(chain.Roots) > 0 || stats.Roots[0].WaitingFor != access.Redacted {
		t.Errorf("outer is said not to wait:\n%s", text)
	}
}

func TestA6_NextHolderIsTheRootAfterAHiddenLock(t *testing.T) {
	f := machinetest.NewFleet(t)
	f.Acquire("other", "secret")
	f.AcquireSlot("older", "team/pool", 2)
	f.AcquireSlot("younger", "team/pool", 2)
	f.Acquire("older", "secret")
	f.Acquire("job", "team/pool")
	wantRoots(t, f, "job", teamViewer, "younger team/pool")
	wantRoots(t, f, "job", access.Local(), "other secret", "younger team/pool")
}

func TestA6_JobOfAnotherUserIsNotNested(t *testing.T) {
	f := machinetest.NewFleet(t)
	f.Acquire("vacuum", "tables")
	f.Acquire("outer", "staging")
	f.Acquire("third", "staging")
	open := &pb.OpenSessionRequest{Name: "stranger", Metadata: map[string]string{pb.MetadataParents: "outer"}}
	for _, req := range []*pb.Request{
		{Op: &pb.Request_OpenSession{OpenSession: open}},
		{Op: &pb.Request_Acquire{Acquire: &pb.AcquireRequest{SessionId: "stranger", Seq: 1, Lock: "tables"}}},
	} {
		f.Apply(&pb.Command{User: "other", NewSessionId: "stranger", Kind: &pb.Command_Request{Request: req}})
	}
	wantRoots(t, f, "stranger", access.Local(), "vacuum tables")
	wantRoots(t, f, "third", access.Local(), "outer staging")
	req := &pb.Request{Op: &pb.Request_GetSession{GetSession: &pb.GetSessionRequest{SessionId: "vacuum", Blocked: true}}}
	if resp, _ := Answer(f.Reader(), req, f.Now(), access.Local()); len(resp.GetGetSession().Blocked) != 1 {
		t.Errorf("vacuum blocks %v, want only the stranger", resp.GetGetSession().Blocked)
	}
}

func TestA6_CycleThroughANestedJobHasARoot(t *testing.T) {
	f := machinetest.NewFleet(t)
	f.Acquire("left", "a")
	f.Acquire("right", "b")
	nest(f, "left", "step", "b")
	f.Sleep(time.Second)
	f.Acquire("right", "a")
	f.Acquire("bystander", "a")
	wantRoots(t, f, "bystander", access.Local(), "right b cycle")
	wantRoots(t, f, "step", access.Local(), "left a cycle")
	machinetest.WantLines(t, statsOf(f, access.Local()).Roots, nameAndBlocked, "left a 3 true")
}

func TestA6_RunningHolderComesBeforeACycle(t *testing.T) {
	f := machinetest.NewFleet(t)
	f.AcquireSlot("outer", "pool", 2)
	f.AcquireSlot("running", "pool", 2)
	nest(f, "outer", "inner", "own")
	f.AcquireSlot("inner", "pool", 2)
	wantRoots(t, f, "inner", access.Local(), "running pool", "outer pool cycle")
	machinetest.WantLines(t, statsOf(f, access.Local()).Roots, nameAndLock, "running pool")
}

func TestN11_CircularHolderBehindANestedJobIsSkipped(t *testing.T) {
	f := poolWithCycles(t, 1)
	f.AcquireSlot("outer", "front", 2)
	f.AcquireSlot("peer", "front", 2)
	f.AcquireSlot("third", "front", 2)
	nest(f, "outer", "inner", "team/T")
	wantRoots(t, f, "third", access.Local(), "running pool", "peer front")
}

func TestA6_ChainThroughManyNestedJobsIsBounded(t *testing.T) {
	f := machinetest.NewFleet(t)
	for i := range maxSurveyed {
		f.Acquire(fmt.Sprint("job", i), fmt.Sprint("L", i))
		nest(f, fmt.Sprint("job", i), fmt.Sprint("step", i), fmt.Sprint("own", i))
	}
	for i := range maxSurveyed - 1 {
		f.Acquire(fmt.Sprint("step", i), fmt.Sprint("L", i+1))
	}
	chain := chainOf(f, "job0", access.Local())
	if !chain.Truncated || chain.Roots != nil || len(chain.Links) != maxChainLinks {
		t.Errorf("got truncated=%v, roots %v and %d links", chain.Truncated, chain.Roots, len(chain.Links))
	}
}

func TestA6_BlockedCountsAllLocksOfARoot(t *testing.T) {
	f := machinetest.NewFleet(t)
	f.Queue("quiet", 1)
	f.Sleep(time.Second)
	f.Acquire("quiet", "busy")
	for i := range 3 {
		f.Acquire(fmt.Sprint("job", i), "busy")
	}
	machinetest.WantLines(t, statsOf(f, access.Local()).Roots, nameAndBlocked, "quiet quiet 4 false")
}

func TestA6_StatsListTheOldestWaitsAndTheMostBlocked(t *testing.T) {
	f := machinetest.NewFleet(t)
	f.Queue("hung", 1)
	for i := range 12 {
		f.Sleep(time.Second)
		f.Queue(fmt.Sprintf("L%02d", i), 2)
	}
	f.Sleep(time.Second)
	f.Queue("indirect", 1)
	f.Queue("middle", 50)
	f.Acquire("middle", "indirect")
	f.Sleep(time.Second)
	f.Queue("popular", 120)
	stats := statsOf(f, access.Local())
	machinetest.WantLines(t, stats.Roots, (*pb.GetStatsResponse_Blocker).GetLock,
		"hung", "L00", "L01", "L02", "L03", "L04", "L05", "L06", "indirect", "popular")
	if stats.RootCount != 15 {
		t.Errorf("got the root count %d, want 15", stats.RootCount)
	}
}
