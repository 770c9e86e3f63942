package server

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/server/internal/memory"
	"github.com/leasekeeper/lkactor/actors/testutil/journaltest"
	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A fakeLeader is the journal of a follower. The test receives the calls that it forwards.
type fakeLeader chan *sequencer.Call

func (fakeLeader) Start(*sequencer.Replica) error { return nil }
func (fakeLeader) Append(*pb.Proposal) error      { return sequencer.ErrNotLogged }
func (fakeLeader) Stop()                          {}

func (l fakeLeader) Forward(calls []*sequencer.Call) bool {
	for _, call := range calls {
		l <- call
	}
	return true
}

// startFollower starts a server in a synctest bubble. The harness sends its requests as "user".
func startFollower(t *testing.T, config Config) (*harness, fakeLeader) {
	leader := make(fakeLeader, maxBatchRequests)
	config.Authenticate = byRole
	engineConfig := actors.Config{Journal: journaltest.Wrap(leader)}
	return startWith(t, newPipeListener(), config, engineConfig).as("user"), leader
}

// failAll answers each call with an error until the test ends.
func (l fakeLeader) failAll(t *testing.T, err *pb.Error) {
	go func() {
		for {
			select {
			case call := <-l:
				call.Reply(err.Response())
			case <-t.Context().Done():
				return
			}
		}
	}()
}

func failure(reason pb.Reason) *pb.Error { return pb.Errorf(reason, "from the leader") }

const writeJSON = `{"lock": "L", "key": "k", "value": "v", "token": 1}`

var written = &pb.Response{Result: &pb.Response_Write{Write: new(pb.WriteResponse)}}

// A second Write after an unknown outcome could undo a later one.
func TestOnlyACallWithoutEffectIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, leader := startFollower(t, Config{})
		write := func(first *pb.Error) reply {
			result := async(func() reply { return h.callOnce("Write", writeJSON) })
			(<-leader).Reply(first.Response())
			select {
			case again := <-leader:
				again.Reply(written)
				return <-result
			case r := <-result:
				return r
			}
		}
		write(failure(pb.Reason_REASON_NOT_LOGGED)).ok()
		write(failure(pb.Reason_REASON_OUTCOME_UNKNOWN)).fails("unavailable", "OUTCOME_UNKNOWN")
		write(failure(pb.Reason_REASON_STOPPED)).fails("unavailable", "STOPPED")

		overloaded := failure(pb.Reason_REASON_NOT_LOGGED)
		overloaded.RetryAfter = durationpb.New(1200 * time.Millisecond)
		if got := write(overloaded).fails("unavailable", "NOT_LOGGED").header.Get("Retry-After"); got != "2" {
			t.Errorf("Retry-After = %q, want the time rounded up to 2", got)
		}
	})
}

func TestDeniedRequestNeverReachesTheEngine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, leader := startFollower(t, Config{})
		h.as("viewer").call("Write", writeJSON).fails("permission_denied", "PERMISSION_DENIED")
		h.as("viewer").call("Batch", `{"requests": [{"write": %s}]}`, writeJSON).ok()
		if len(leader) > 0 {
			t.Errorf("the leader has received %v", (<-leader).Request)
		}
	})
}

func TestStoppedEngineSaysWhetherACallWasSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, leader := startFollower(t, Config{})
		sent := async(func() reply { return h.call("Write", writeJSON) })
		<-leader
		check(t, h.engine.Stop(t.Context()))
		(<-sent).fails("unavailable", "STOPPED")
		h.call("Write", writeJSON).fails("unavailable", "NOT_LOGGED")
	})
}

func TestClientThatLeavesAbandonsItsCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, leader := startFollower(t, Config{})
		ctx, leave := context.WithCancel(t.Context())
		go h.post(ctx, "Write", writeJSON)
		call := <-leader
		leave()
		synctest.Wait()
		select {
		case <-call.Abandoned:
		default:
			t.Error("the call is not abandoned")
		}
		h.checkIdle("user")

		value := strings.Repeat("v", 2*memory.ItemBytes)
		call.Reply(&pb.Response{Result: &pb.Response_Read{Read: &pb.ReadResponse{Value: &value}}})
		h.checkIdle("user")
	})
}

func TestShutdownWaitsForCallsInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, leader := startFollower(t, Config{})
		served := async(func() error { return h.server.Serve(newPipeListener()) })
		slow := async(func() reply { return h.call("Write", writeJSON) })
		call := <-leader
		stuck := async(func() reply { return h.call("Write", writeJSON) })
		<-leader

		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		time.AfterFunc(time.Second, func() { call.Reply(written) })
		if err := h.server.Shutdown(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Shutdown returned %v, want the context's error", err)
		}
		(<-slow).ok()
		if r := <-stuck; r.status != 0 || time.Since(began) != 2*time.Second {
			t.Errorf("got %q after %v, want a closed connection after 2s", r.body, time.Since(began))
		}
		if err := <-served; err != http.ErrServerClosed {
			t.Errorf("Serve returned %v", err)
		}
	})
}

func TestBatchSendsEachLaterResponseAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, leader := startFollower(t, Config{})
		stream := async(func() func() reply { return h.stream("Batch", "%s", batchOf(`{"write": `+writeJSON+`}`, 4)) })
		calls := []*sequencer.Call{<-leader, <-leader, <-leader, <-leader}
		calls[0].Parked()
		calls[0].Reply(written)
		calls[1].Parked()
		calls[1].Parked() // as after a change of the leader
		calls[2].Parked()
		synctest.Wait()
		if len(stream) > 0 {
			t.Fatal("the first message was sent while a request was in flight")
		}
		calls[3].Reply(failure(pb.Reason_REASON_NOT_LOGGED).Response())
		next := <-stream
		next().ok("items.0.index=0", "items.1.response.error.reason=REASON_NOT_LOGGED", "items.2=<nil>")
		synctest.Wait()
		if n := h.server.usageOf("user").memory.Shared.Load(); n != 0 {
			t.Errorf("the parked requests occupy %d bytes", n)
		}

		calls[2].Reply(written)
		next().ok("items.0.index=2", "items.1=<nil>")
		go h.server.Shutdown(t.Context())
		next().ok("items.0.index=1", "items.0.response.error.reason=REASON_STOPPED", "items.1=<nil>")
	})
}

// A request that has taken effect must not be reported as rejected.
func TestResponsesThatDoNotFit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, leader := startFollower(t, Config{})
		result := async(func() reply {
			return h.call("Batch", `{"requests": [{"read": {}}, {"read": {}}, {"read": {}}, {"keepAlive": {}},
				{"acquire": {}}, {"acquire": {}}, {"renew": {}}, {"read": {}}]}`)
		})
		read := func(n int) *pb.Response {
			return &pb.Response{Result: &pb.Response_Read{Read: &pb.ReadResponse{Value: new(strings.Repeat("v", n))}}}
		}
		acquire := func(r *pb.AcquireResponse) *pb.Response {
			return &pb.Response{Result: &pb.Response_Acquire{Acquire: r}}
		}
		long := strings.Repeat("L", 2*memory.ItemBytes)
		lease := &pb.Lease{Lock: long, Token: 1}
		for _, resp := range []*pb.Response{
			read(memory.MaxResponseBytes),
			read(2 * memory.ItemBytes),
			read(1),
			{Result: &pb.Response_KeepAlive{KeepAlive: &pb.KeepAliveResponse{Leases: []*pb.Lease{lease}}}},
			acquire(&pb.AcquireResponse{Cycle: []*pb.WaitEdge{{Lock: long}}}),
			acquire(&pb.AcquireResponse{Lease: lease}),
			{Result: &pb.Response_Renew{Renew: &pb.RenewResponse{Lease: lease}}},
			pb.Errorf(pb.Reason_REASON_INVALID_ARGUMENT, "%s", long).Response(),
		} {
			(<-leader).Reply(resp)
		}
		r := <-result
		r.body = strings.Replace(r.body, strings.Repeat("v", memory.MaxResponseBytes), "large", 1)
		r.ok("items.0.response.read.value=large",
			"items.1.response.error.field=buffered_bytes",
			"items.2.response.read.value=v",
			"items.3.response.error.reason=REASON_OUTCOME_UNKNOWN",
			"items.4.response.error.reason=REASON_OUTCOME_UNKNOWN",
			"items.5.response.acquire.lease.token=1",
			"items.6.response.renew.lease.token=1",
			"items.7.response.error.reason=REASON_INVALID_ARGUMENT")
	})
}

func TestWatchResumesAfterTransientErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, leader := startFollower(t, Config{})
		poll := func(want string) *sequencer.Call {
			t.Helper()
			call := <-leader
			r := call.Request.GetListEvents()
			got := fmt.Sprintf("%s %s %d %v", r.Prefix, r.SessionId, r.GetAfterRevision(), r.PollTimeout.AsDuration())
			if got != want {
				t.Errorf("got the poll %q, want %q", got, want)
			}
			return call
		}
		page := func(revision uint64) *pb.Response {
			return &pb.Response{Result: &pb.Response_ListEvents{ListEvents: &pb.ListEventsResponse{Revision: revision}}}
		}
		stream := async(func() func() reply {
			return h.stream("Watch", `{"prefix": "p", "sessionId": "s", "afterRevision": 3}`)
		})
		poll("p s 3 0s").Reply(page(5))
		next := <-stream
		next().ok("revision=5")

		// The time for retries begins with the first failure, not with the poll.
		parked := poll("p s 5 10s")
		time.Sleep(progressInterval - 1)
		parked.Reply(failure(pb.Reason_REASON_OUTCOME_UNKNOWN).Response())
		poll("p s 5 0s").Reply(failure(pb.Reason_REASON_NOT_LOGGED).Response())
		poll("p s 5 0s").Reply(access.OverloadError("in_flight", 1).Response())
		poll("p s 5 0s").Reply(page(6))
		next().ok("revision=6")

		began := time.Now()
		poll("p s 6 10s").Reply(access.LimitError("watches", 1).Response())
		next().has("error.field=watches")
		if waited := time.Since(began); waited != 0 {
			t.Errorf("a permanent error was retried for %v", waited)
		}
	})
}

func TestWatchGivesUpWithoutALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, leader := startFollower(t, Config{})
		leader.failAll(t, failure(pb.Reason_REASON_OUTCOME_UNKNOWN))
		began := time.Now()
		h.call("Watch", `{}`).fails("unavailable", "NOT_LOGGED")
		if waited := time.Since(began); waited != watchRetryTime {
			t.Errorf("Watch failed after %v, want %v", waited, watchRetryTime)
		}
	})
}

func TestRejectedBatchesSlowDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, leader := startFollower(t, Config{})
		leader.failAll(t, access.LimitError("sessions", 1))
		rejections := h.server.usageOf("user").rejections
		batch := func(size int, wantDelay time.Duration) {
			t.Helper()
			began := time.Now()
			next := h.stream("Batch", "%s", batchOf(`{"openSession": {}}`, size))
			next().ok("items.0.response.error.field=sessions")
			responded := time.Since(began)
			next()
			if ended := time.Since(began).Round(time.Millisecond); responded != 0 || ended != wantDelay {
				t.Errorf("got the responses after %v and the end after %v, want 0s and %v", responded, ended, wantDelay)
			}
		}
		rejections.ReserveN(time.Now(), rejectionRate)
		batch(4*itemsPerRejection, 5*time.Second/rejectionRate)
		for range 5 {
			rejections.ReserveN(time.Now(), rejectionRate)
		}
		batch(1, maxRejectionDelay)
	})
}
