package forward

import (
	"encoding/base64"
	"errors"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/durable/internal/peer"
	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestResponsesReachTheirCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		sent := h.submit(readRequest(), readRequest(), readRequest())
		calls := h.receive(3)
		answer("2", calls[2])
		calls[1].Parked()
		answer("0", calls[0])
		h.want(sent, "ok", "pending", "ok")
		if n := sent[1].parks.Load(); n != 1 {
			t.Errorf("Parked was called %d times", n)
		}

		time.Sleep(time.Hour)
		answer("1", calls[1])
		h.want(sent, "ok", "ok", "ok")
		for i, want := range []string{"0", "1", "2"} {
			if got := sent[i].response.Load().GetRead().GetValue(); got != want {
				t.Errorf("call %d got the response %q", i, got)
			}
		}
	})
}

func TestOnlyAFollowerForwards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		for _, m := range []member.Member{{}, follower} {
			h.setLeader(m)
			if h.Forward([]*sequencer.Call{{Request: readRequest()}}) {
				t.Errorf("forwarded a call to the leader %v", m)
			}
		}
	})
}

func TestLeaderLearnsTheUserOfEachCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		user := &access.User{
			Name:  "zoë+100%\n",
			Roles: map[string]access.Role{"": access.RoleViewer, "team/": access.RoleAdmin},
			Quota: access.UserQuota(),
		}
		h.forwardCalls(slices.Concat(newCalls(user, readRequest()), newCalls(nil, writeRequest("v"))))
		calls := slices.Concat(h.drain()...)
		if len(calls) != 2 {
			t.Fatalf("the leader received %d calls, want 2", len(calls))
		}
		for _, call := range calls {
			want := user
			if call.Request.GetWrite() != nil {
				want = nil // so that an overloaded leader does not refuse an embedded client
			}
			if !reflect.DeepEqual(call.User, want) {
				t.Errorf("got user %+v, want %+v", call.User, want)
			}
		}
	})
}

func TestLargeRequestArrivesWhole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		value := strings.Repeat("v", 64<<10)
		h.submit(writeRequest(value))
		if got := h.receive(1)[0].Request.GetWrite().GetValue(); got != value {
			t.Errorf("got %d bytes, want %d", len(got), len(value))
		}
	})
}

func TestSecondResponseToACallFailsTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		sent := h.submit(readRequest(), readRequest())
		first := h.receive(2)[0]
		answer("v", first, first)
		h.want(sent, "ok", "OUTCOME_UNKNOWN")
	})
}

func TestLongBatchIsSplit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		const n = maxBatchCalls + 1
		sent := h.submit(slices.Repeat([]*pb.Request{readRequest()}, n)...)
		batches := h.drain()
		if len(batches) != 2 {
			t.Errorf("got %d batches, want 2", len(batches))
		}
		answer("v", slices.Concat(batches...)...)
		h.want(sent, slices.Repeat([]string{"ok"}, n)...)
	})
}

func TestInvalidRequestDoesNotFailItsBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		const notUTF8 = "\xff"
		sent := h.submit(new(pb.Request), readRequest(), writeRequest(notUTF8), nil)
		answer("v", h.receive(1)...)
		h.want(sent, "INVALID_ARGUMENT", "ok", "INVALID_ARGUMENT", "INVALID_ARGUMENT")

		h.want(h.submit(new(pb.Request)), "INVALID_ARGUMENT")
		h.receive(0)
	})
}

// An embedded client would take REASON_STOPPED for the end of its own engine.
func TestStoppedLeaderMeansAnUnknownOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		sent := h.submit(writeRequest("v"), writeRequest("v"))
		calls := h.receive(2)
		calls[0].Reply(pb.Errorf(pb.Reason_REASON_STOPPED, "stopped").Response())
		calls[1].Reply(pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "no leader").Response())
		h.want(sent, "OUTCOME_UNKNOWN", "NOT_LOGGED")
	})
}

// A client may retry a Write after NOT_LOGGED, so a follower must return that reason only if the
// leader certainly did not log the request.
func TestCallThatTheLeaderDidNotAcceptIsNotLogged(t *testing.T) {
	for name, fail := range map[string]func(*harness){
		"no link":     func(h *harness) { h.link.Store(nil) },
		"leader down": func(h *harness) { h.server.Close() },
		"sequencer stopped": func(h *harness) {
			h.setOnAccept(func() error { return pb.Errorf(pb.Reason_REASON_STOPPED, "stopped") })
		},
		"follower removed": func(h *harness) {
			h.table.Store(h.table.Load().Apply(member.Change{Kind: member.Remove, Member: follower}))
		},
		"follower unknown": func(h *harness) { h.table.Store(&member.Table{Members: []member.Member{leader}}) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newHarness(t)
				fail(h)
				synctest.Wait()
				sent := h.submit(writeRequest("v"), readRequest())
				h.want(sent, "NOT_LOGGED", "NOT_LOGGED")
				if got := sent[0].response.Load().GetError().GetLeader(); got != leader.Name {
					t.Errorf("the error names the leader %q, want %q", got, leader.Name)
				}
				if n := h.network.dials.Load(); n != 1 {
					t.Errorf("the follower dialed %d times, want only once for the link", n)
				}
			})
		})
	}
}

func TestLeaderCrashMeansAnUnknownOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		silent := h.submit(writeRequest("v"))
		h.receive(1)
		partial := h.submit(writeRequest("v"), readRequest())
		calls := h.receive(2)
		answer("v", calls[0])
		calls[1].Parked()
		h.want(partial, "ok", "pending")

		h.server.Close()
		h.want(silent, "OUTCOME_UNKNOWN")
		h.want(partial, "ok", "OUTCOME_UNKNOWN")
		answer("late", calls[1])
	})
}

func TestFrozenLeaderMeansAnUnknownOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.network.frozen.Store(true)
		sent := h.submit(writeRequest("v"))
		h.want(sent, "pending")
		time.Sleep(10 * time.Second) // for the ping
		h.want(sent, "OUTCOME_UNKNOWN")
	})
}

// The leader is stalled, but its connection still answers pings.
func TestForwardedCallEndsWhenLeaderChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		stalled := h.submit(writeRequest("v"))
		h.receive(1)
		late := h.submit(writeRequest("v"))
		calls := h.receive(1)
		time.Sleep(time.Minute)

		h.setLeader(member.Member{})
		time.Sleep(abortDelay - time.Nanosecond)
		answer("v", calls...)
		h.want(late, "ok")
		h.want(stalled, "pending")
		time.Sleep(time.Nanosecond)
		h.want(stalled, "OUTCOME_UNKNOWN")
	})
}

func TestLeaderLearnsOfAbandonedCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		sent := newCalls(nil, readRequest(), readRequest())
		first := make(chan struct{})
		second := make(chan struct{})
		sent[0].Abandoned = first
		sent[1].Abandoned = second
		h.forwardCalls(sent)
		calls := h.receive(2)

		close(first)
		h.want(sent, "pending", "pending")
		close(second)
		h.want(sent, "OUTCOME_UNKNOWN", "OUTCOME_UNKNOWN")
		<-calls[0].Abandoned
	})
}

func TestBatchContinuesWhileOneSenderWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		gone := make(chan struct{})
		close(gone)
		for _, waiting := range []chan struct{}{nil, make(chan struct{})} {
			sent := newCalls(nil, readRequest(), readRequest(), readRequest())
			sent[0].Abandoned = gone
			sent[1].Abandoned = waiting
			sent[2].Abandoned = gone
			h.forwardCalls(sent)
			h.want(sent, "pending", "pending", "pending")
			answer("v", h.receive(3)...)
			h.want(sent, "ok", "ok", "ok")
		}
	})
}

func TestOnlySmallResponsesWaitForTheRestOfTheirBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		sent := h.submit(readRequest(), readRequest(), readRequest())
		calls := h.receive(3)
		calls[0].Parked()
		answer("small", calls[0])
		h.want(sent, "pending", "pending", "pending")
		answer(strings.Repeat("v", smallResponseBytes), calls[1])
		h.want(sent, "ok", "ok", "pending")
		answer("small", calls[2])
		h.want(sent, "ok", "ok", "ok")
	})
}

func TestForwardLeavesTheCallersSliceIntact(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		call := &newCalls(nil, readRequest())[0].Call
		calls := []*sequencer.Call{call}
		h.Forward(calls)
		answer("v", h.receive(1)...)
		synctest.Wait()
		if calls[0] != call {
			t.Errorf("the slice holds %v", calls)
		}
	})
}

// A call without a user has every role, so the leader must not fall back to that.
func TestCallsOfAnUnreadableUserAreRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		for _, user := range []string{"not base64", base64.StdEncoding.EncodeToString([]byte("not JSON"))} {
			_, err := h.link.Load().Post(t.Context(), callsPath, http.Header{userHeader: {user}}, nil)
			if _, refused := errors.AsType[*peer.RefusedError](err); !refused {
				t.Errorf("%q: got %v, want a refusal", user, err)
			}
			h.receive(0)
		}
	})
}

func TestOneLargeUploadAtATime(t *testing.T) {
	large := strings.Repeat("v", largeRequestBytes)
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		proceed := make(chan error)
		h.setOnAccept(func() error { return <-proceed })
		first := h.submit(writeRequest(large))
		h.receive(1)
		second := h.submit(writeRequest(large))
		h.receive(0)

		h.setOnAccept(nil)
		small := h.submit(writeRequest("v"))
		answer("v", h.receive(1)...)
		h.want(small, "ok")

		// The next upload waits only until the leader has the first, not until it responds.
		proceed <- nil
		answer("v", h.receive(1)...)
		h.want(first, "pending")
		h.want(second, "ok")
	})
}

func TestWaitingUploadIsNotLoggedWhenLeaderChanges(t *testing.T) {
	large := strings.Repeat("v", largeRequestBytes)
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.uploading <- struct{}{}
		sent := h.submit(writeRequest(large))
		h.setLeader(member.Member{})
		time.Sleep(abortDelay)
		h.want(sent, "NOT_LOGGED")
		h.receive(0)
	})
}

func TestFailedUploadLetsTheNextOneStart(t *testing.T) {
	large := strings.Repeat("v", largeRequestBytes)
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.setOnAccept(func() error { return errors.New("refused") })
		for range 2 {
			h.want(h.submit(writeRequest(large)), "NOT_LOGGED")
		}
	})
}

var renewed = &pb.Response{Result: &pb.Response_KeepAlive{KeepAlive: &pb.KeepAliveResponse{
	Leases: []*pb.Lease{{Remaining: durationpb.New(15 * time.Second)}},
}}}

// holdableKeepAlive returns a keepalive for a new session that is known to have time left.
func (h *harness) holdableKeepAlive(user *access.User) *pb.Request {
	req := keepAliveRequest(uuid.NewString())
	h.forwardCalls(newCalls(user, req))
	h.receive(1)[0].Reply(renewed)
	synctest.Wait()
	return req
}

// A session accepts keepalives only from its own user.
func TestN2_HeldKeepAlivesKeepTheirUsers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		owners := make(map[string]*access.User) // by session ID
		var calls []*sentCall
		for _, user := range slices.Repeat([]*access.User{{Name: "etl"}, {Name: "web"}, nil}, 2) {
			req := h.holdableKeepAlive(user)
			owners[req.GetKeepAlive().SessionId] = user
			calls = append(calls, newCalls(user, req)...)
		}
		h.forwardCalls(calls)
		h.receive(0)

		time.Sleep(sequencer.KeepAliveHold)
		batches := h.drain()
		if len(batches) != 3 {
			t.Errorf("got %d batches, want one for each of 3 users", len(batches))
		}
		for _, call := range slices.Concat(batches...) {
			if want := owners[call.Request.GetKeepAlive().SessionId]; !reflect.DeepEqual(call.User, want) {
				t.Errorf("got user %+v, want %+v", call.User, want)
			}
		}
	})
}

func TestN2_SharedBatchStaysBelowItsUsersQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.config.Quota.InFlight = 12
		for user, want := range map[*access.User]int{
			{Name: "own quota", Quota: access.Quota{InFlight: 8}}: 2,
			{Name: "the engine's quota"}:                          3,
		} {
			var held []*pb.Request
			for range want {
				held = append(held, h.holdableKeepAlive(user))
			}
			for _, req := range held {
				h.forwardCalls(newCalls(user, req))
			}
			h.receive(want)
		}
	})
}

func TestN2_OnlyUrgentCallsTakeAHeldKeepAliveAlong(t *testing.T) {
	list := func(req *pb.ListEventsRequest) *pb.Request {
		return &pb.Request{Op: &pb.Request_ListEvents{ListEvents: req}}
	}
	unknown := keepAliveRequest(uuid.NewString())
	for name, test := range map[string]struct {
		requests []*pb.Request
		want     int // calls that leave at once
	}{
		"another keepalive":      {[]*pb.Request{unknown}, 2},
		"a probe":                {[]*pb.Request{list(new(pb.ListEventsRequest))}, 2},
		"a poll":                 {[]*pb.Request{list(&pb.ListEventsRequest{PollTimeout: durationpb.New(time.Second)})}, 1},
		"a keepalive in a batch": {[]*pb.Request{unknown, readRequest(), readRequest()}, 3},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newHarness(t)
				h.submit(h.holdableKeepAlive(nil))
				h.submit(test.requests...)
				h.receive(test.want)
			})
		})
	}
}

func TestN2_SharedKeepAlivesReachTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		a := h.holdableKeepAlive(nil)
		b := h.holdableKeepAlive(nil)
		sent := slices.Concat(h.submit(a), h.submit(b))
		h.receive(0)
		time.Sleep(sequencer.KeepAliveHold)
		for _, call := range h.receive(2) {
			call.Reply(renewed)
		}
		h.want(sent, "ok", "ok")

		// The leader can change while a keepalive is held.
		sent = h.submit(a)
		h.setLeader(follower)
		time.Sleep(sequencer.KeepAliveHold)
		h.want(sent, "NOT_LOGGED")
		h.receive(0)
	})
}

// fillBuffer makes the leader buffer all that it will for one of a user's accounts. The follower
// stops reading at the first response, until the test calls resume.
func (h *harness) fillBuffer(user *access.User, req *pb.Request, value string) (sent []*sentCall, resume func()) {
	n := 4 * maxBufferedBytes / len(value) // HTTP/2 buffers some of it
	sent = newCalls(user, slices.Repeat([]*pb.Request{req}, n)...)
	resumed := make(chan struct{})
	reply := sent[0].Reply
	sent[0].Reply = func(resp *pb.Response) {
		<-resumed
		reply(resp)
	}
	h.forwardCalls(sent)
	for _, call := range h.receive(n) {
		answer(value, call)
		synctest.Wait()
	}
	return sent, func() { close(resumed) }
}

func TestLeaderBuffersAreBoundedPerUser(t *testing.T) {
	large := strings.Repeat("v", 64<<10)
	slow := &access.User{Name: "slow"}
	for name, tt := range map[string]struct {
		full, other *pb.Request // of the two accounts
		want        string
	}{
		"queries":  {readRequest(), keepAliveRequest(uuid.NewString()), "LIMIT_EXCEEDED"},
		"commands": {writeRequest("v"), readRequest(), "OUTCOME_UNKNOWN"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newHarness(t)
				roundTrip := func(user *access.User, req *pb.Request, value string) []*sentCall {
					sent := h.forwardCalls(newCalls(user, req))
					answer(value, h.receive(1)...)
					return sent
				}
				unread, resume := h.fillBuffer(slow, tt.full, large)
				h.want(roundTrip(slow, tt.full, large), tt.want)
				h.want(roundTrip(slow, tt.full, "small"), "ok")
				h.want(roundTrip(slow, tt.other, large), "ok")
				h.want(roundTrip(&access.User{Name: "other"}, tt.full, large), "ok")

				resume()
				h.want([]*sentCall{unread[0], unread[len(unread)-1]}, "ok", tt.want)
				h.want(roundTrip(slow, tt.full, large), "ok")
			})
		})
	}
}

func TestAbortedBatchFreesItsBuffer(t *testing.T) {
	large := strings.Repeat("v", 64<<10)
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		_, resume := h.fillBuffer(nil, readRequest(), large)
		h.setLeader(leader) // in a later term
		time.Sleep(abortDelay)
		resume()
		synctest.Wait()

		sent := h.submit(readRequest())
		answer(large, h.receive(1)...)
		h.want(sent, "ok")
	})
}

func TestLateResponsesUseNoBuffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t)
		h.submit(readRequest())
		late := h.receive(1)
		h.setLeader(leader) // in a later term
		synctest.Sleep(abortDelay)
		answer(strings.Repeat("v", maxBufferedBytes), late...)

		sent := h.submit(readRequest())
		answer(strings.Repeat("v", smallResponseBytes), h.receive(1)...)
		h.want(sent, "ok")
	})
}

func TestGrantIsNeverDropped(t *testing.T) {
	full := account{user: "slow"}
	rc := &receiver{buffered: map[account]int{full: maxBufferedBytes}}
	acquired := &pb.AcquireResponse{Lease: &pb.Lease{Lock: strings.Repeat("L", 2*smallResponseBytes)}}
	grant := &pb.Response{Result: &pb.Response_Acquire{Acquire: acquired}}
	if got, _ := rc.admit(full, grant); got != grant {
		t.Errorf("got %v, want the grant", got)
	}
}

func TestGrantOfALargeSetIsCharged(t *testing.T) {
	full := account{user: "slow"}
	rc := &receiver{buffered: map[account]int{full: maxBufferedBytes}}
	acquired := &pb.AcquireResponse{Leases: slices.Repeat([]*pb.Lease{{Lock: "L"}}, smallResponseBytes)}
	got, _ := rc.admit(full, &pb.Response{Result: &pb.Response_Acquire{Acquire: acquired}})
	if got.GetError().GetReason() != pb.Reason_REASON_OUTCOME_UNKNOWN {
		t.Errorf("got %v, want an error that makes the client poll again", got.GetError())
	}
}
