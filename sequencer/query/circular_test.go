package query

import (
	"fmt"
	"testing"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/internal/wire"
	"github.com/leasekeeper/lkactor/sequencer/machine/machinetest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// poolWithCycles returns a fleet in which "writer" holds team/T and waits for a slot of a pool. The
// first n holders of the pool wait for team/T, and the last one is running.
func poolWithCycles(t *testing.T, n int) *machinetest.Fleet {
	f := machinetest.NewFleet(t)
	f.Acquire("writer", "team/T")
	for i := range n {
		f.AcquireSlot(fmt.Sprint("job", i), "pool", n+1)
		f.Acquire(fmt.Sprint("job", i), "team/T")
	}
	f.AcquireSlot("running", "pool", n+1)
	f.AcquireSlot("writer", "pool", n+1)
	return f
}

func waitChain(f *machinetest.Fleet, session string, user *access.User) []*pb.GetWaitChainResponse_Link {
	req := &pb.Request{Op: &pb.Request_GetWaitChain{GetWaitChain: &pb.GetWaitChainRequest{SessionId: session}}}
	resp, _ := Answer(f.Reader(), req, f.Now(), user)
	return resp.GetGetWaitChain().GetLinks()
}

func describeLink(link *pb.GetWaitChainResponse_Link) string {
	text := link.Waiter.Session.Name + " " + link.Lock.Name + ":"
	for _, h := range link.Lock.Holders {
		text += " " + h.Session.Name
		if h.Circular {
			text += "(circular)"
		}
	}
	return text
}

func TestN11_WaitChainEndsAtACircularHolder(t *testing.T) {
	f := poolWithCycles(t, 1)
	machinetest.WantLines(t, waitChain(f, "job0", access.Local()), describeLink,
		"job0 team/T: writer", "writer pool: job0(circular) running")
	machinetest.WantLines(t, waitChain(f, "writer", access.Local()), describeLink,
		"writer pool: job0(circular) running")
	machinetest.WantLines(t, waitChain(f, "job0", teamViewer), describeLink,
		"job0 team/T: writer", "writer (redacted):")
}

func TestN11_RootBehindCyclesIsFound(t *testing.T) {
	for _, n := range []int{1, 5 * wire.MaxSummaryItems} {
		f := poolWithCycles(t, n)
		roots := statsOf(f, access.Local()).Roots
		machinetest.WantLines(t, roots, describeBlocker, "running holds=pool waiters=1 wait=0s awaits= chain=2,job0")
		if got := int(roots[0].Blocked); got != n+1 {
			t.Errorf("the root blocks %d sessions, want %d", got, n+1)
		}

		holders := waitChain(f, "writer", access.Local())[0].Lock.Holders
		if last := holders[len(holders)-1]; last.Session.Name != "running" || last.Circular {
			t.Errorf("with %d circular holders, the last listed one is %v, want the running one", n, last)
		}
	}
}

func TestN11_SessionOnACycleDoesNotBlockItself(t *testing.T) {
	f := poolWithCycles(t, 1)
	req := &pb.GetSessionRequest{SessionId: "writer", Blocked: true}
	resp, _ := Answer(f.Reader(), &pb.Request{Op: &pb.Request_GetSession{GetSession: req}}, f.Now(), access.Local())
	nameOf := func(b *pb.GetSessionResponse_Blocked) string { return b.Waiter.Session.Name }
	machinetest.WantLines(t, resp.GetGetSession().Blocked, nameOf, "job0")
}

func TestQueryPaysForItsSearchOfTheGraph(t *testing.T) {
	const n = 1000
	f := poolWithCycles(t, n)
	req := &pb.Request{Op: &pb.Request_GetWaitChain{GetWaitChain: &pb.GetWaitChainRequest{SessionId: "writer"}}}
	if _, cost := Answer(f.Reader(), req, f.Now(), access.Local()); cost < n*edgeBytes {
		t.Errorf("a wait chain through %d holders costs %d, want at least %d", n, cost, n*edgeBytes)
	}
}

// A pool whose jobs ask for the limit 1 has circular holders once its size is higher, or 0.
func TestN16_SizeDecidesWhetherHoldersCanBeCircular(t *testing.T) {
	f := machinetest.NewFleet(t)
	f.Resize("pool", 2)
	f.Acquire("writer", "T")
	f.AcquireSlot("job", "pool", 1)
	f.Acquire("job", "T")
	f.AcquireSlot("running", "pool", 1)
	f.AcquireSlot("writer", "pool", 1)
	for _, size := range []int{2, 0} {
		f.Resize("pool", size)
		machinetest.WantLines(t, waitChain(f, "writer", access.Local()), describeLink, "writer pool: job(circular) running")
		if stats := statsOf(f, access.Local()); len(stats.Roots) != 1 || stats.Truncated {
			t.Errorf("size %d: got %v, want one root", size, stats)
		}
	}
}
