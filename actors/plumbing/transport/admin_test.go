package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/actors/internal/timing"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

func transferLeader(ctx context.Context, admin pbconnect.AdminServiceClient) error {
	_, err := admin.TransferLeader(ctx, &pb.TransferLeaderRequest{})
	return err
}

func TestAdminRepeatsOnlyAnRPCWithoutEffect(t *testing.T) {
	for name, test := range map[string]struct {
		first        http.HandlerFunc
		admin, quota error
	}{
		"not logged":      {answerReason(pb.Reason_REASON_NOT_LOGGED), nil, nil},
		"slow":            {answerAfter(time.Minute), nil, nil},
		"outcome unknown": {answerReason(pb.Reason_REASON_OUTCOME_UNKNOWN), ErrOutcomeUnknown, nil},
		"stopped":         {answerReason(pb.Reason_REASON_STOPPED), ErrOutcomeUnknown, nil},
		"502":             {answerStatus(http.StatusBadGateway), ErrOutcomeUnknown, nil},
		"401":             {answerStatus(http.StatusUnauthorized), ErrPermissionDenied, ErrPermissionDenied},
		"denied":          {answerReason(pb.Reason_REASON_PERMISSION_DENIED), ErrPermissionDenied, ErrPermissionDenied},
		"busy": {
			answerError(&pb.Error{Reason: pb.Reason_REASON_LIMIT_EXCEEDED, Transient: true}), ErrLimitExceeded, nil,
		},
	} {
		t.Run(name, func(t *testing.T) {
			withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
				members[0].once("TransferLeader", test.first)
				err := c.Admin(t.Context(), transferLeader)
				wantResult(t, err, test.admin)
				if test.admin != ErrOutcomeUnknown && errors.Is(err, ErrOutcomeUnknown) {
					t.Errorf("got %v although the outcome is known", err)
				}
				members[0].once("GetUser", test.first)
				_, err = c.GetUser(t.Context())
				wantResult(t, err, test.quota)
			})
		})
	}
}

func TestAdminAvoidsBrokenMembers(t *testing.T) {
	withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
		leaderless := answerReason(pb.Reason_REASON_NOT_LOGGED)
		members[0].on(probeRPC, leaderless)
		members[0].on("TransferLeader", leaderless)
		wantResult(t, c.Admin(t.Context(), transferLeader), nil)
		members[0].wantCalls(t, "TransferLeader", "[0s]")

		time.Sleep(time.Minute)
		members[1].on(probeRPC, answerAfter(never))
		members[1].on("TransferLeader", answerAfter(never))
		wantResult(t, c.Admin(t.Context(), transferLeader), nil)
	})
}

func TestAdminRetriesWithPausesUntilItsContextIsDone(t *testing.T) {
	withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
		members[0].on("TransferLeader", answerReason(pb.Reason_REASON_NOT_LOGGED))
		members[0].on("GetUser", answerStatus(http.StatusBadGateway))
		wantResult(t, c.Admin(within(t, time.Second), transferLeader), context.DeadlineExceeded)
		_, err := c.GetUser(within(t, time.Second))
		calls := len(members[0].calls("TransferLeader")) + len(members[0].calls("GetUser"))
		if err == nil || calls > 30 {
			t.Errorf("got %v after %d calls", err, calls)
		}
	})
}

func TestAdminNoticesAMemberThatFreezes(t *testing.T) {
	withMembers(t, func(t *testing.T, c *Client, members []*fakeMember) {
		members[0].on("TransferLeader", answerAfter(never))
		time.AfterFunc(time.Minute+time.Second/2, func() { members[0].on(probeRPC, answerAfter(never)) })
		err := c.Admin(within(t, time.Hour), transferLeader)
		wantResult(t, err, ErrOutcomeUnknown)
		took := time.Since(members[0].start)
		if took != 71*time.Second || !strings.Contains(fmt.Sprint(err), "stopped responding") {
			t.Errorf("got %v after %v", err, took)
		}
	})
}

func TestAdminReturnsOtherErrorsAndEndsWithItsClient(t *testing.T) {
	wantResult(t, New(nil).Admin(t.Context(), transferLeader), ErrInvalidArgument)
	withMembers(t, func(t *testing.T, c *Client, _ []*fakeMember) {
		err := c.Admin(t.Context(), func(context.Context, pbconnect.AdminServiceClient) error { return io.EOF })
		if err != io.EOF {
			t.Errorf("got %v, want the function's own error", err)
		}

		time.AfterFunc(time.Minute, c.Close)
		err = c.Admin(within(t, time.Hour), func(ctx context.Context, _ pbconnect.AdminServiceClient) error {
			<-ctx.Done()
			return context.Cause(ctx)
		})
		wantResult(t, err, ErrClosed)
		wantResult(t, c.Admin(t.Context(), nil), ErrClosed)
	})
}

func answerView(id, leader string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		status := &pb.ClusterStatus{ClusterId: id, Leader: leader}
		data, _ := proto.Marshal(&pb.GetClusterStatusResponse{Cluster: status})
		w.Header().Set("Content-Type", "application/proto")
		_, _ = w.Write(data)
	}
}

func TestClusterStatus(t *testing.T) {
	t.Parallel()
	broken := answerStatus(http.StatusBadGateway)
	denied := answerReason(pb.Reason_REASON_PERMISSION_DENIED)
	var started atomic.Bool
	starting := func(w http.ResponseWriter, r *http.Request) {
		if !started.Swap(true) {
			panic(http.ErrAbortHandler)
		}
		answerView("x", "a")(w, r)
	}
	var asked atomic.Bool
	slow := func(w http.ResponseWriter, r *http.Request) { // as when it waits for a frozen member
		if !asked.Swap(true) && timing.Sleep(r.Context(), 2500*time.Millisecond) {
			answerView("x", "a")(w, r)
		}
	}
	var frozen atomic.Bool
	balanced := func(w http.ResponseWriter, r *http.Request) {
		if !frozen.Swap(true) {
			answerAfter(never)(w, r)
		}
		answerView("x", "a")(w, r)
	}
	for name, test := range map[string]struct {
		members []http.HandlerFunc
		want    string
	}{
		"no endpoints":  {nil, "invalid argument"},
		"one leader":    {[]http.HandlerFunc{answerView("x", ""), answerView("", ""), broken, answerView("x", "a")}, `leader "a" of x`},
		"single member": {[]http.HandlerFunc{answerView("x", "")}, `leader "" of x`},
		"starting":      {[]http.HandlerFunc{starting}, `leader "a" of x`},
		"slow member":   {[]http.HandlerFunc{slow, broken}, `leader "a" of x`},
		"load balancer": {[]http.HandlerFunc{balanced}, `leader "a" of x`},
		"no quorum":     {[]http.HandlerFunc{answerView("x", ""), broken}, `leader "" of x`},
		"frozen member": {[]http.HandlerFunc{answerView("x", "a"), answerAfter(never)}, `leader "a" of x`},
		"two clusters":  {[]http.HandlerFunc{answerView("x", "a"), answerView("y", "b")}, " is in y"},
		"no permission": {[]http.HandlerFunc{denied}, "denied true"},
		"invalid key":   {[]http.HandlerFunc{answerStatus(401), answerStatus(401)}, "denied true"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var cfg Config
			var calls atomic.Int32
			for _, handler := range test.members {
				member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					calls.Add(1)
					handler(w, r)
				}))
				defer member.Close()
				cfg.Endpoints = append(cfg.Endpoints, member.Listener.Addr().String())
			}
			ctx := within(t, attemptTimeout)
			status, _, err := ClusterStatus(ctx, cfg)
			got := fmt.Sprintf("leader %q of %s, error %v, denied %t",
				status.GetLeader(), status.GetClusterId(), err, errors.Is(err, ErrPermissionDenied))
			if !strings.Contains(got, test.want) || ctx.Err() != nil {
				t.Errorf("got %s, want %s before the timeout", got, test.want)
			}
			// No endpoint is asked again, unless the survey has to wait for a better response.
			firstResponseSuffices := len(test.members) == 1 || name == "two clusters"
			if n := int(calls.Load()); firstResponseSuffices && n > 3 {
				t.Errorf("the members got %d calls", n)
			}
		})
	}
}
