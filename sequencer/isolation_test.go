package sequencer

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/internal/wire"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

var (
	bigWrite    = "- write lock:'L' key:'k' token:1 value:'" + strings.Repeat("v", request.MaxValueBytes) + "'"
	bigMetadata = "metadata:{key:'k' value:'" + strings.Repeat("v", request.MaxMetadataBytes-1) + "'}"
)

// A lane's share of one proposal may cause this much work, plus that of its last call.
const (
	searchedEdgesPerShare  = 128 << 10
	explainedEdgesPerShare = 4096
	listedLeasesPerShare   = 1024
)

// backlog sends lines while the journal is stalled, and returns the proposals that result.
func (h *harness) backlog(lines []string) []*pb.Proposal {
	h.journal.stall()
	h.send("as blocker blocker open_session", func(*pb.Response) {})
	synctest.Wait()
	h.journal.drain()
	for _, line := range lines {
		h.send(line, func(*pb.Response) {})
	}
	synctest.Wait()
	h.journal.resume(nil)
	synctest.Wait()
	return h.journal.drain()
}

func TestBacklogDelaysNoOtherLane(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, Config{}, false)
		h.call("a open_session")
		writes := slices.Repeat([]string{bigWrite}, 40)
		proposals := h.backlog(append(writes, "a keep_alive", "as other b open_session"))
		const want = "[write@0s keep_alive@0s open_session@0s]"
		if got := describeProposal(proposals[0]); got != want || len(proposals) != 40 {
			t.Errorf("got %s as the first of %d proposals, want %s of 40", got, len(proposals), want)
		}
	})
}

func TestUsersTakeTurnsInFullProposals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const users = 40
		var lines []string
		for i := range 2 * users {
			lines = append(lines, fmt.Sprintf("as %d %s", i/2, bigWrite))
		}
		h := newHarness(t, Config{}, false)
		proposals := h.backlog(lines)
		logged := make(map[string]int)
		for _, p := range proposals {
			if size := proto.Size(p); size > 512<<10+request.MaxValueBytes {
				t.Errorf("got a proposal of %d bytes", size)
			}
			for _, cmd := range p.Commands {
				logged[cmd.User]++
			}
			turns := slices.Collect(maps.Values(logged))
			if len(logged) < users && slices.Max(turns) > 1 {
				t.Fatalf("a user got a second turn before all had one: %v", logged)
			}
		}
	})
}

func TestLaneIsBoundedInBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, Config{Quota: access.Quota{InFlight: 32}}, false)
		writes := slices.Repeat([]string{bigWrite}, 4)
		proposals := h.backlog(writes)
		if got := len(proposals); got != 2 {
			t.Errorf("got %d proposals, want the two writes that fill 32 × 4 KiB", got)
		}
	})
}

func TestDeadlockSearchesFillOnlyTheirShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const chain = 2000
		h := newHarness(t, Config{Inline: true}, false)
		for i := range chain {
			h.call("s%d open_session", i)
			h.call("s%d acquire seq:1 lock:'L%d'", i, i)
			h.call("s%d acquire seq:2 lock:'L%d' poll_timeout:{}", i, i-1)
		}
		h.call("a open_session")
		h.call("b open_session")
		// Session a holds nothing yet. Its acquires need a deadlock search only once an earlier
		// acquire in the same proposal has been granted.
		lines := []string{"a acquire seq:1 lock:'A'", "b acquire seq:1 lock:'A'"}
		for seq := 2; seq < 500; seq++ {
			lines = append(lines, fmt.Sprintf("a acquire seq:%d lock:'L%d'", seq, chain-1))
		}
		before, _ := h.Stats()
		proposals := h.backlog(append(lines, "as other c open_session"))
		after, _ := h.Stats()

		first := proposals[0].Commands
		last := first[len(first)-1]
		perSearch := int(after.Visits-before.Visits) / len(lines)
		exceedsShare := len(first)*perSearch > 2*searchedEdgesPerShare
		if perSearch < chain || exceedsShare || last.User != "other" {
			t.Errorf("the first proposal has %d searches of %d edges, and ends with %v", len(first), perSearch, last)
		}
	})
}

func TestLongQueuesAddNothingToTheCostOfASearch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const (
			waiters  = 2000
			acquires = 200
		)
		h := newHarness(t, Config{Inline: true}, false)
		for i := range waiters {
			h.call("s%d open_session", i)
			h.call("s%d acquire seq:1 lock:'L' poll_timeout:{}", i)
		}
		h.call("a open_session")
		h.call("a acquire seq:1 lock:'A'")
		var lines []string
		for i := range acquires {
			lines = append(lines, fmt.Sprintf("a acquire seq:%d lock:'L'", 2+i))
		}
		if n := len(h.backlog(lines)[0].Commands); n < acquires {
			t.Errorf("the first proposal has %d of %d acquires", n, acquires)
		}
	})
}

func TestRepeatedDeadlocksPayForTheirExplanations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const chain = 1000
		h := newHarness(t, Config{Inline: true}, false)
		for i := range chain {
			h.call("s%d open_session", i)
			h.call("s%d acquire seq:1 lock:'L%d'", i, i)
		}
		for i := range chain - 1 {
			h.call("s%d acquire seq:2 lock:'L%d' poll_timeout:{}", i, i+1)
		}
		var lines []string
		for seq := 2; seq < 50; seq++ { // each closes the cycle and is its victim
			lines = append(lines, fmt.Sprintf("s%d acquire seq:%d lock:'L0'", chain-1, seq))
		}
		h.call("%s", lines[0])
		first := h.backlog(lines[1:])[0]
		if n := len(first.Commands); n*chain > explainedEdgesPerShare {
			t.Errorf("the first proposal explains %d cycles of %d edges", n, chain)
		}
	})
}

func TestHarmlessCyclesPayForTheirCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const chain = 1000
		const slot = "lock:'pool' mode:MODE_SHARED limit:2 poll_timeout:{}"
		h := newHarness(t, Config{Inline: true}, false)
		for i := range chain {
			h.call("s%d open_session", i)
			h.call("s%d acquire seq:1 lock:'L%d'", i, i)
		}
		h.call("running open_session")
		h.call("running acquire seq:1 %s", slot)
		h.call("s0 acquire seq:2 %s", slot)
		for i := range chain - 1 {
			h.call("s%d acquire seq:3 lock:'L%d' poll_timeout:{}", i, i+1)
		}
		var lines []string
		for seq := 2; seq < 50; seq++ { // each closes a cycle through the pool
			lines = append(lines, fmt.Sprintf("s%d acquire seq:%d %s", chain-1, seq, slot))
		}
		h.call("%s", lines[0])
		first := h.backlog(lines[1:])[0]
		if n := len(first.Commands); n*chain > explainedEdgesPerShare {
			t.Errorf("the first proposal checks %d cycles of %d edges", n, chain)
		}
	})
}

func TestKeepAlivesPayForLeasesFromTheSameProposal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const leases = 400
		h := newHarness(t, Config{Inline: true}, false)
		h.call("a open_session")
		lines := []string{"a keep_alive"} // the reserved lane is served first
		for seq := range leases {
			lines = append(lines, fmt.Sprintf("a acquire seq:%d lock:'%d'", seq+1, seq))
		}
		lines = append(lines, slices.Repeat([]string{"a keep_alive"}, 400)...)
		first := h.backlog(lines)[0]
		n := strings.Count(describeProposal(first), "keep_alive")
		if n*leases > 2*listedLeasesPerShare {
			t.Errorf("the first proposal has %d keepalives that list %d leases each", n, leases)
		}
	})
}

func TestLargeReadsDelayNoOtherUser(t *testing.T) {
	for _, query := range []string{"list_sessions", "list_events after_revision:0", "get_lock lock:'L'"} {
		synctest.Test(t, func(t *testing.T) {
			h := newHarness(t, Config{Inline: true}, true)
			for range 400 {
				h.call("a open_session %s", bigMetadata)
				h.call("a acquire seq:1 lock:'L' poll_timeout:{}")
			}
			var calls []*Call
			answered := 0
			ahead := -1 // the responses that preceded those to the other calls
			record := func(*pb.Response) { ahead = answered }
			for range 20 {
				calls = append(calls, &Call{Request: h.parse("- " + query), Reply: func(resp *pb.Response) {
					answered++
					if resp.GetError() != nil || proto.Size(resp) > wire.MaxPageBytes+10<<10 {
						t.Errorf("%s: got %d bytes, error %v", query, proto.Size(resp), resp.GetError())
					}
				}})
			}
			calls = append(calls,
				&Call{User: &access.User{Name: "other"}, Request: h.parse("- list_locks"), Reply: record},
				&Call{Request: h.parse("- list_events"), Reply: record})
			_ = h.Send(t.Context(), calls...)
			synctest.Wait()
			if ahead < 0 || ahead > 2 || answered != 20 {
				t.Errorf("%s: a ping or the other user waited for %d of %d responses", query, ahead, answered)
			}
		})
	}
}

func TestWatchersOverTheReadLimitAreWokenInLaterRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, Config{}, false)
		var rounds []uint64
		for range 1000 {
			h.send("- list_events poll_timeout:{seconds:10}", func(*pb.Response) {
				rounds = append(rounds, h.actor.term.lastProposal)
			})
		}
		h.call("a open_session %s", bigMetadata)
		synctest.Wait()
		if len(rounds) != 1000 || rounds[999]-rounds[0] < 3 {
			t.Errorf("got %d responses in rounds %v, want 4 MiB in several rounds", len(rounds), slices.Compact(rounds))
		}
	})
}

func TestAbandonedWatchDoesNotCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, Config{Quota: access.Quota{Watches: 1}}, false)
		const watch = "- list_events poll_timeout:{seconds:10}"
		gone := make(chan struct{})
		call := &Call{Request: h.parse(watch), Reply: func(*pb.Response) {}, Abandoned: gone}
		_ = h.Send(t.Context(), call)
		close(gone)
		if err := h.call(watch).GetError(); err != nil {
			t.Error(err)
		}
	})
}

// A restore counts usage from scratch, and the result must match the incrementally updated count.
func TestUsageMatchesRestoredState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, Config{Inline: true}, false)
		random := rand.New(rand.NewPCG(1, 2))
		for seq := 1; seq < 2000; seq++ {
			session := random.IntN(6)
			lock := random.IntN(4)
			token := h.call("- get_lock lock:'%d'", lock).GetGetLock().Lock.LastToken
			acquire := fmt.Sprintf("%d acquire seq:%d lock:'%d' poll_timeout:{}", session, seq, lock)
			store := fmt.Sprintf("lock:'%d' token:%d key:'%d'", lock, token, random.IntN(3))
			requests := []string{
				fmt.Sprint(session, " open_session"),
				fmt.Sprint(session, " close_session"),
				acquire,
				acquire + " mode:MODE_SHARED",
				acquire + " ttl:{seconds:1} min_hold:{seconds:3}",
				fmt.Sprintf("- write %s value:'%d'", store, random.IntN(200)),
				"- delete " + store,
			}
			h.call("as %d %s", session%2, requests[random.IntN(len(requests))])
			synctest.Sleep(200 * time.Millisecond)

			restored := h.copyOfState()
			synctest.Wait()
			for _, user := range []string{"", "0", "1"} {
				got := h.actor.machine.Usage(user)
				want := restored.Usage(user)
				if got != want {
					t.Fatalf("step %d: user %q has usage %v, want %v", seq, user, got, want)
				}
			}
		}
	})
}

func TestRetainedCycleIsBoundedInBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, Config{}, false)
		for i := range 5 {
			h.call("%d open_session %s", i, bigMetadata)
			h.call("%d acquire seq:1 lock:'%d'", i, i)
		}
		var cycle []*pb.WaitEdge
		for i := range 5 {
			cycle = h.call("%d acquire seq:2 lock:'%d' poll_timeout:{}", i, (i+1)%5).GetAcquire().Cycle
		}
		if len(cycle) != 2 {
			t.Errorf("got %d edges, want 2", len(cycle))
		}
	})
}

func TestListPagesThroughSeveralPrefixes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, Config{}, false)
		h.call("a open_session")
		for i, lock := range strings.Fields("a b/1 b/x/2 c d/3 e/4 f") {
			h.call("a acquire seq:%d lock:%q", i+1, lock)
		}
		user := &access.User{Roles: map[string]access.Role{
			"b/":   access.RoleViewer,
			"b/x/": access.RoleAdmin,
			"d/":   access.RoleUser,
			"e/":   access.RoleUser,
			"f":    access.RoleNone,
		}}
		var got []string
		var page *pb.ListLocksResponse
		for page == nil || page.NextCursor != "" {
			req := h.parse(fmt.Sprintf("- list_locks page_size:1 cursor:%q", page.GetNextCursor()))
			reply := func(r *pb.Response) { page = r.GetListLocks() }
			_ = h.Send(t.Context(), &Call{User: user, Request: req, Reply: reply})
			synctest.Wait()
			got = append(got, page.Locks[0].Name)
		}
		if want := strings.Fields("b/1 b/x/2 d/3 e/4"); !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

// Both queries return almost nothing here, so the user reaches the read limit only if queries are
// also charged for the state that they examine.
func TestExaminedStateIsCharged(t *testing.T) {
	for _, query := range []string{"get_stats", "list_problems lock:'other'"} {
		synctest.Test(t, func(t *testing.T) {
			h := newHarness(t, Config{Inline: true}, true)
			const problems = 1000
			h.call("expired open_session")
			for i := range problems {
				h.call("expired acquire seq:%d lock:'%d'", i+1, i)
			}
			time.Sleep(time.Minute)
			for i := range problems {
				h.call("s%d open_session", i)
				h.call("s%d acquire seq:1 lock:'%d' poll_timeout:{}", i, i/2)
			}
			teamViewer := &access.User{Name: "team", Roles: map[string]access.Role{"team/": access.RoleViewer}}
			var calls []*Call
			answered := 0
			ahead := -1 // the responses that preceded those to the other calls
			for range 20 {
				count := func(*pb.Response) { answered++ }
				calls = append(calls, &Call{Request: h.parse("- " + query), Reply: count})
			}
			other := &Call{
				User:    teamViewer,
				Request: h.parse("- list_locks"),
				Reply:   func(*pb.Response) { ahead = answered },
			}
			h.journal.drain()
			_ = h.Send(t.Context(), append(calls, other)...)
			synctest.Wait()
			if ahead < 0 || ahead > 9 || answered != 20 {
				t.Errorf("%s: another user waited for %d of %d responses", query, ahead, answered)
			}
			for _, p := range h.journal.drain() {
				if len(p.Commands) > 0 {
					t.Errorf("%s logged %s", query, describeProposal(p))
				}
			}
		})
	}
}

func TestA6_OnlyAViewerOfAllLocksGetsSamples(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, Config{}, false)
		for sender, want := range map[string]bool{"as ops": true, "as team:team/": false} {
			stats := h.call("%s - get_stats", sender).GetGetStats()
			if got := len(stats.Samples) > 0; got != want || stats.SamplePeriod == nil {
				t.Errorf("%s: got %d samples with period %v", sender, len(stats.Samples), stats.SamplePeriod)
			}
		}
	})
}
