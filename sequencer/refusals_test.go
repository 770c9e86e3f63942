package sequencer

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/machine/machinetest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// wantRefusing checks the refusing leases that a ListProblems request returns.
func (h *harness) wantRefusing(request string, want ...string) {
	h.t.Helper()
	describe := func(l *pb.RefusingLease) string {
		return fmt.Sprintf("%s %s: %d, held for %v, %v ago",
			l.Lock, l.Session.Name, l.Refusals, l.HeldFor.AsDuration(), l.RefusedAgo.AsDuration())
	}
	machinetest.WantLines(h.t, h.call("%s", request).GetListProblems().GetRefusingLeases(), describe, want...)
}

func (h *harness) wantRefusingHold(want time.Duration) {
	h.t.Helper()
	if stats, err := h.Stats(); err != nil || stats.LongestRefusingHold != want {
		h.t.Errorf("the longest refusing hold is %v (error %v), want %v", stats.LongestRefusingHold, err, want)
	}
}

func (h *harness) openSessions(names ...string) {
	for _, name := range names {
		h.call("%s open_session ttl:{seconds:3600}", name)
	}
}

func TestA6_RefusingLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refusals := 0
		h := newHarness(t, Config{OnRefusal: func() { refusals++ }}, false)
		h.openSessions("healthy", "hung", "cron")
		h.call("healthy acquire seq:1 lock:'a'")
		h.call("hung acquire seq:1 lock:'b' min_hold:{seconds:1800}")
		time.Sleep(time.Second)
		h.call("cron acquire seq:1 lock:'a' no_wait:true")
		h.call("cron acquire seq:2 lock:'b' no_wait:true")
		time.Sleep(time.Minute)
		h.call("cron acquire seq:2 lock:'b' no_wait:true") // a retry
		h.wantRefusingHold(time.Second)

		h.call("cron acquire seq:3 lock:'b' no_wait:true")
		h.wantRefusingHold(61 * time.Second)
		const healthy = "a healthy: 1, held for 1s, 1m0s ago"
		const hung = "b hung: 2, held for 1m1s, 0s ago"
		h.wantRefusing("- list_problems", hung, healthy)
		h.wantRefusing("- list_problems page_size:1", hung)
		h.wantRefusing("- list_problems lock:'a'", healthy)
		h.wantRefusing("healthy list_problems", healthy)
		h.wantRefusing("as team:a - list_problems", healthy)
		h.wantRefusing("as team:a - list_problems lock:'b'")

		// The minimum hold refuses requests, but is not a lease.
		h.call("hung release lock:'b' token:1")
		h.call("cron acquire seq:4 lock:'b' no_wait:true")
		h.wantRefusingHold(time.Second)
		h.wantRefusing("- list_problems", healthy)
		if refusals != 4 {
			t.Errorf("got %d refusals, want 4", refusals)
		}
	})
}

func TestA6_RefusalCountsForOldestLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, Config{}, false)
		h.openSessions("first", "second", "third", "cron")
		for _, name := range []string{"first", "second", "third"} {
			h.call("%s acquire seq:1 lock:'L' mode:MODE_SHARED", name)
			time.Sleep(time.Second)
		}
		h.call("cron acquire seq:1 lock:'L' no_wait:true")
		h.call("third close_session")
		h.wantRefusing("- list_problems", "L first: 1, held for 3s, 0s ago")
		h.call("first close_session")
		h.wantRefusing("- list_problems")
		h.call("cron acquire seq:2 lock:'L' no_wait:true")
		h.wantRefusing("- list_problems", "L second: 1, held for 2s, 0s ago")
	})
}

func TestA6_RefusalsSurviveLeaderChangeButNotSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader := newHarness(t, Config{}, false)
		follower := newHarness(t, Config{OnRefusal: func() { t.Error("a follower has counted a refusal") }}, false)
		follower.follow()
		follower.restore(leader.copyOfState())
		leader.journal.drain()

		leader.openSessions("hung", "cron")
		leader.call("hung acquire seq:1 lock:'L'")
		time.Sleep(time.Minute)
		leader.call("cron acquire seq:1 lock:'L' no_wait:true")
		for _, p := range leader.journal.drain() {
			if err := follower.Replica().Apply(EntryID{Index: 1}, p); err != nil {
				t.Fatal(err)
			}
		}
		follower.lead()
		follower.wantRefusingHold(time.Minute)

		leader.restore(leader.copyOfState())
		leader.lead()
		leader.wantRefusingHold(0)
		leader.call("cron acquire seq:2 lock:'L' no_wait:true")
		leader.wantRefusingHold(time.Minute)
	})
}
