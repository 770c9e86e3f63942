package sequencer

import (
	"errors"
	"fmt"
	"runtime/pprof"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/lockactor"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

// children returns the sequencer's child actors.
func (h *harness) children() (pids []*actor.PID) {
	synctest.Wait()
	_ = h.do(func(a *sequencerActor) { pids = append(pids, a.ctx.Children()...) })
	return pids
}

// lockGoroutines returns the number of goroutine groups with the label lock=name.
func lockGoroutines(name string) int {
	synctest.Wait()
	var profile strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&profile, 1)
	return strings.Count(profile.String(), fmt.Sprintf(`{"lock":%q}`, name))
}

func TestEachLockInUseHasAGoroutine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, Config{}, false)
		check := func(when string, l, m, children int) {
			t.Helper()
			got := [3]int{lockGoroutines("L"), lockGoroutines("M"), len(h.children())}
			if want := [3]int{l, m, children}; got != want {
				t.Errorf("%s: goroutines for L and M, and children: got %v, want %v", when, got, want)
			}
		}
		check("at the start", 0, 0, 1)
		h.call("a open_session")
		h.call("a acquire seq:1 lock:'L'")
		check("after the first acquire", 1, 0, 3)
		h.call("a release lock:'L' token:1")
		check("after the release", 0, 0, 3)
		h.call("a acquire seq:2 lock:'M'")
		check("after the actor is reused", 0, 1, 3)

		m, err := restoreFrom(h.snapshot())
		if err != nil {
			t.Fatal(err)
		}
		if err := h.Replica().Restore(m); err != nil {
			t.Fatal(err)
		}
		check("after a restore", 0, 1, 3)
	})
}

func TestInlineSpawnsNoChildren(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, Config{Inline: true}, false)
		h.call("a open_session")
		if resp := h.call("a acquire seq:1 lock:'L'"); resp.GetAcquire().GetLease() == nil || len(h.children()) != 0 {
			t.Errorf("got %v and %d children, want a lease and none", resp, len(h.children()))
		}
	})
}

func TestIdleActorsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, Config{}, false)
		for i := range maxIdleActors + 100 {
			h.call("a open_session")
			h.call("a acquire seq:1 lock:'L%d'", i)
		}
		time.Sleep(request.DefaultSessionTTL)
		if got, want := len(h.children()), 2*maxIdleActors+1; got != want {
			t.Errorf("got %d children after all sessions expired, want %d", got, want)
		}
	})
}

// A failure must stop the engine. A restart would issue token 1 again, and a child that never
// replies would hang the sequencer.
func TestFailureStopsTheEngine(t *testing.T) {
	for want, sabotage := range map[string]func(*sequencerActor){
		"panic: callback": func(a *sequencerActor) {
			a.config.OnEvent = func(*lease.Event) { panic("callback") }
		},
		`actor of lock "L": panic`: func(a *sequencerActor) {
			a.machine.locks.get("L").actor.actor = (*lockactor.Actor)(nil)
		},
		`actor of client "a": panic`: func(a *sequencerActor) { a.machine.clients.at(0).actor.actor = nil },
		"deadlock actor: panic":      func(a *sequencerActor) { a.machine.children.graph.actor = nil },
		"stopped from outside":       func(a *sequencerActor) { a.root.Stop(a.machine.locks.get("L").actor.pid) },
	} {
		synctest.Test(t, func(t *testing.T) {
			h := newHarness(t, Config{}, false)
			h.call("a open_session")
			h.call("b open_session")
			h.call("a acquire seq:1 lock:'L'")
			var parked *pb.Response
			h.send("b acquire seq:1 lock:'L'", func(resp *pb.Response) { parked = resp })
			synctest.Wait()
			_ = h.do(sabotage)

			if resp := h.call("a release lock:'L' token:1"); resp != nil {
				t.Fatalf("%s: got response %v", want, resp)
			}
			for _, part := range []string{want, "entry 6", "release"} {
				if !strings.Contains(h.Err().Error(), part) {
					t.Errorf("error %q does not contain %q", h.Err(), part)
				}
			}
			if parked.GetError().GetReason() != pb.Reason_REASON_STOPPED {
				t.Errorf("%s: the parked call got %v", want, parked)
			}
			if err := h.Send(t.Context(), &Call{}); err == nil {
				t.Errorf("%s: Send succeeded after the failure", want)
			}
		})
	}
}

// An operator may skip an entry that panics, which would issue its tokens again. The sequencer must
// therefore not report any token from such an entry.
func TestFailedProposalSendsNoResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, Config{OnEvent: func(e *lease.Event) {
			if e.Lock == "poison" {
				panic(e.Lock)
			}
		}}, false)
		h.call("a open_session")
		reply := func(resp *pb.Response) { t.Errorf("got response %v", resp) }
		err := h.Send(t.Context(),
			&Call{Request: h.parse("a acquire seq:1 lock:'L'"), Reply: reply},
			&Call{Request: h.parse("a acquire seq:2 lock:'poison'"), Reply: reply})
		if err != nil {
			t.Fatal(err)
		}
		<-h.Done()
	})
}

func TestFollowerStopsAtAnEntryThatItCannotApply(t *testing.T) {
	newer := &pb.Command{Kind: &pb.Command_ClusterVersion{ClusterVersion: ClusterVersion + 1}}
	for want, p := range map[string]*pb.Proposal{
		"the log is corrupt": {Applied: 7},
		"upgrade lkactor":    {Applied: 1, Commands: []*pb.Command{newer}},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := newHarness(t, Config{}, true)
			h.Replica().Follow("b")
			if err := h.Replica().Apply("entry 9", p); err == nil || !strings.Contains(err.Error(), want) || h.Err() == nil {
				t.Errorf("got %v, want a failure with %q", err, want)
			}
		})
	}
}

func TestStoppingThePID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, Config{}, false)
		h.system.Root.Stop(h.PID())
		if <-h.Done(); !errors.Is(h.Err(), ErrStopped) {
			t.Errorf("got %v, want ErrStopped", h.Err())
		}
	})
}

func TestA4_OldEventsAreOutOfRange(t *testing.T) {
	m := NewMachine()
	m.makeLive()
	for revision := range lease.Token(retainedEvents + 10) {
		m.live.events.append(loggedEvent{Event: lease.Event{Lease: lease.Lease{Token: revision + 1}}})
	}
	if resp := m.listEvents(newEventFilter(&pb.ListEventsRequest{}, localUser), 9); resp.GetError().GetReason() != pb.Reason_REASON_REVISION_OUT_OF_RANGE {
		t.Errorf("after revision 9: got %v, want out of range", resp.GetError())
	}
	next := uint64(11)
	for after := uint64(0); after < m.live.events.revision; {
		page := m.listEvents(newEventFilter(&pb.ListEventsRequest{AllowGap: after == 0}, localUser), after).GetListEvents()
		for _, e := range page.Events {
			if e.Revision != next || uint64(e.Token) != next || len(page.Events) > maxPageItems {
				t.Fatalf("got %v in a page of %d, want revision %d", e, len(page.Events), next)
			}
			next++
		}
		after = page.Revision
	}
	if next != retainedEvents+11 {
		t.Errorf("the events end before revision %d", next)
	}
}
