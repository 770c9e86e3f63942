package machine

import (
	"fmt"
	"testing"

	"github.com/leasekeeper/lkactor/deadlock"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/plain"
)

func acquire(client, lock string) plain.Operation {
	return plain.Operation{Kind: plain.Acquire, Client: client, Lock: lock, TTL: 60}
}

// A deadlock search examines only reachable edges, each a bounded number of times.
func TestS_CostOfARequest(t *testing.T) {
	name := func(kind string, i int) string { return fmt.Sprint(kind, i) }
	share := func(client, lock string) plain.Operation {
		op := acquire(client, lock)
		op.Mode = lease.Shared
		return op
	}
	tests := []struct {
		name string
		// setup returns the operations that precede the request, for size n.
		setup    func(n int) []plain.Operation
		request  plain.Operation
		victims  func(n int) int
		maxEdges func(n int) int
	}{
		{
			name: "no client waits for the requester",
			setup: func(n int) (ops []plain.Operation) {
				ops = append(ops, acquire("me", "K"))
				for i := range n {
					reader := name("r", i)
					ops = append(ops, share(reader, "L"))
				}
				return ops
			},
			request:  acquire("me", "L"),
			victims:  func(int) int { return 0 },
			maxEdges: func(int) int { return 0 },
		},
		{
			name: "the requester holds many locks that others wait for",
			setup: func(n int) (ops []plain.Operation) {
				for i := range n {
					waiter := name("w", i)
					own := name("own", i)
					ops = append(ops, acquire("me", own), acquire(waiter, own))
				}
				return append(ops, acquire("idle", "L"))
			},
			request:  acquire("me", "L"),
			victims:  func(int) int { return 0 },
			maxEdges: func(int) int { return 1 },
		},
		{
			name: "many are ahead of the requester in the queue",
			setup: func(n int) (ops []plain.Operation) {
				ops = append(ops, acquire("holder", "L"), acquire("me", "K"), acquire("other", "K"))
				for i := range n {
					waiter := name("w", i)
					own := name("own", i)
					ops = append(ops, acquire(waiter, own), acquire(waiter, "L"))
				}
				return ops
			},
			request:  acquire("me", "L"),
			victims:  func(int) int { return 0 },
			maxEdges: func(int) int { return 1 },
		},
		{
			name: "the holder of the lock holds many that others wait for",
			setup: func(n int) (ops []plain.Operation) {
				ops = append(ops, acquire("holder", "L"), acquire("me", "K"), acquire("other", "K"))
				for i := range n {
					waiter := name("w", i)
					own := name("own", i)
					ops = append(ops, acquire("holder", own), acquire(waiter, own))
				}
				return ops
			},
			request:  acquire("me", "L"),
			victims:  func(int) int { return 0 },
			maxEdges: func(int) int { return 1 },
		},
		{
			name: "a ring",
			setup: func(n int) (ops []plain.Operation) {
				ops = append(ops, acquire("me", "L0"))
				for i := 1; i < n; i++ {
					client := name("c", i)
					own := name("L", i)
					ops = append(ops, acquire(client, own))
				}
				for i := 1; i < n; i++ {
					client := name("c", i)
					previous := name("L", i-1)
					ops = append(ops, acquire(client, previous))
				}
				lastLock := name("L", n-1)
				return append(ops, acquire("last", "L"), acquire("last", lastLock))
			},
			request:  acquire("me", "L"),
			victims:  func(int) int { return 1 },
			maxEdges: func(n int) int { return 5 * n },
		},
		{
			name: "many younger clients are between the requester and the holder",
			setup: func(n int) (ops []plain.Operation) {
				ops = append(ops, acquire("holder", "L"), acquire("me", "K"))
				for i := range n {
					waiter := name("w", i)
					own := name("own", i)
					ops = append(ops, acquire(waiter, own), acquire(waiter, "L"))
				}
				return append(ops, acquire("holder", "K"))
			},
			request:  acquire("me", "L"),
			victims:  func(n int) int { return n + 1 },
			maxEdges: func(n int) int { return 5 * n },
		},
		{
			name: "many readers of whom one is on the cycle",
			setup: func(n int) (ops []plain.Operation) {
				ops = append(ops, acquire("me", "K"))
				for i := range n {
					reader := name("r", i)
					own := name("own", i)
					waiter := name("w", i)
					ops = append(ops, share(reader, "L"), acquire(reader, own), acquire(waiter, own))
				}
				return append(ops, acquire("r0", "K"))
			},
			request:  acquire("me", "L"),
			victims:  func(int) int { return 1 },
			maxEdges: func(n int) int { return 2 * n },
		},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			for _, n := range []int{100, LargeSize} {
				victims, edges := edgesOf(t, test.setup(n), test.request)
				if victims != test.victims(n) || edges > test.maxEdges(n) {
					t.Errorf("size %d: %d victims, want %d; %d edges examined, want at most %d",
						n, victims, test.victims(n), edges, test.maxEdges(n))
				}
			}
		})
	}
}

// edgesOf returns the number of victims of a request, and the number of edges examined.
func edgesOf(t *testing.T, setup []plain.Operation, request plain.Operation) (victims, edges int) {
	m := NewPlain()
	var result plain.Result
	for _, op := range setup {
		m.Do(&op, &result)
		if result.Outcome == plain.Failed || len(result.Victims) > 0 {
			t.Fatalf("%+v: %+v", op, result)
		}
	}
	before := m.Stats().Visits
	m.Do(&request, &result)
	if result.Outcome == plain.Failed {
		t.Fatal(result.Code)
	}
	return len(result.Victims), int(m.Stats().Visits - before)
}

// If a writer repeatedly queues behind many readers, the readers are added to the graph only once.
func TestS_HoldersEnterTheGraphOnce(t *testing.T) {
	m := NewPlain()
	do := func(op plain.Operation) { m.Do(&op, new(plain.Result)) }
	for i := range 1000 {
		op := acquire(fmt.Sprint(i), "L")
		op.Mode = lease.Shared
		do(op)
	}
	sent := 0
	Record(m).OnRequest = func(request any) {
		if update, ok := request.(*deadlock.Update); ok {
			sent += len(update.Events)
		}
	}
	for range 100 {
		do(acquire("writer", "L"))
		do(plain.Operation{Kind: plain.Release, Client: "writer", Lock: "L"})
	}
	if sent != 1000+2*100 {
		t.Errorf("sent %d events to the graph, want one for each reader and two for each round", sent)
	}
}

func TestSteadyStateDoesNotAllocate(t *testing.T) {
	m := NewPlain()
	op := acquire("a", "L")
	result := new(plain.Result)
	allocs := testing.AllocsPerRun(100, func() {
		for _, kind := range []plain.Kind{plain.Acquire, plain.Renew, plain.Release} {
			op.Kind = kind
			op.At++
			m.Do(&op, result)
			if result.Outcome == plain.Failed {
				t.Fatal(result.Code)
			}
		}
	})
	if allocs != 0 {
		t.Errorf("got %v allocations per cycle, want 0", allocs)
	}
}

// Skipping a request takes the same work however many others are queued (N13, N14).
func TestS_CostOfSkipping(t *testing.T) {
	type work struct{ messages, graphEvents, edges int }
	measure := func(bystanders int) (w work) {
		m := NewLive()
		id := ""
		apply := func(req *pb.Request) {
			resp := m.Apply(&pb.Command{NewSessionId: id, Kind: &pb.Command_Request{Request: req}})
			if err := resp.GetError(); err != nil {
				t.Fatal(err)
			}
		}
		sessions := 0
		join := func(latest int64, once string) {
			sessions++
			id = fmt.Sprint(sessions)
			apply(&pb.Request{Op: &pb.Request_OpenSession{OpenSession: &pb.OpenSessionRequest{Name: id}}})
			req := &pb.AcquireRequest{SessionId: id, Seq: 1, Lock: "L", Latest: latest, Once: once}
			apply(&pb.Request{Op: &pb.Request_Acquire{Acquire: req}})
		}
		for i := range bystanders {
			join(0, fmt.Sprint(i))
			if i == bystanders/2 {
				join(1, "")
			}
		}

		before := m.Stats().Visits
		Record(m).OnRequest = func(request any) {
			w.messages++
			if update, ok := request.(*deadlock.Update); ok {
				w.graphEvents += len(update.Events)
			}
		}
		join(3, "x") // replaces version 1
		join(2, "")  // is replaced
		apply(&pb.Request{Op: &pb.Request_MarkDone{MarkDone: &pb.MarkDoneRequest{Lock: "L", Once: "x", Token: 1}}})
		join(0, "x") // is done
		w.edges = int(m.Stats().Visits - before)
		return w
	}
	small := measure(10)
	if large := measure(LargeSize); large != small || small.graphEvents == 0 {
		t.Errorf("the work is %+v with 10 other requests, and %+v with %d", small, large, LargeSize)
	}
}
