package client_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// reported returns the outcomes in the requests to close a session, each with its held leases.
func (s *spy) reported() string {
	var outcomes []string
	requests, _ := s.sent("close_session")
	for _, req := range requests {
		c := req.GetCloseSession()
		kind := strings.TrimPrefix(c.GetOutcome().GetKind().String(), "OUTCOME_KIND_")
		outcomes = append(outcomes, fmt.Sprint(kind, " ", c.HeldLeases))
	}
	return strings.Join(outcomes, ", ")
}

func TestWorkReportsItsOutcome(t *testing.T) {
	for _, test := range []struct {
		name, want string
		work       func(ctx context.Context, g *client.Group, revoke func(force bool)) error
	}{
		{"success", "SUCCEEDED 2", func(context.Context, *client.Group, func(bool)) error { return nil }},
		{"early release", "SUCCEEDED 1", func(ctx context.Context, g *client.Group, _ func(bool)) error {
			return g.Lease("a").Release(ctx)
		}},
		{"loss of a nested job", "FAILED 2", func(context.Context, *client.Group, func(bool)) error {
			return client.ErrLeaseLost
		}},
		{"panic", "PANICKED 2", func(context.Context, *client.Group, func(bool)) error { panic("bug") }},
		{"time limit", "CANCELED 2", func(ctx context.Context, _ *client.Group, _ func(bool)) error {
			<-ctx.Done()
			return errors.New("interrupted")
		}},
		{"revocation", "CANCELED 2", func(ctx context.Context, _ *client.Group, revoke func(bool)) error {
			revoke(false)
			<-ctx.Done()
			return nil
		}},
		{"force", "LEASE_LOST 1", func(ctx context.Context, _ *client.Group, revoke func(bool)) error {
			revoke(true)
			<-ctx.Done()
			return nil
		}},
		{"force and release", "LEASE_LOST 1", func(ctx context.Context, g *client.Group, revoke func(bool)) error {
			revoke(true)
			ctx, cancel := context.WithCancel(ctx)
			cancel()
			_ = g.Lease("a").Release(ctx) // does not wait for the response
			return nil
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			withSpy(t, func(t *testing.T, s *spy, c *client.Client) {
				defer func() {
					wantEqual(t, "panicked", recover() != nil, test.name == "panic")
					wantEqual(t, "outcomes", s.reported(), test.want)
				}()
				_ = run(timeout(t, time.Minute), s.client, claims("a b"), func(ctx context.Context, g *client.Group) error {
					return test.work(ctx, g, func(force bool) { revoke(t, c, g.Lease("a"), force) })
				})
			})
		})
	}
}

func TestDrainedJobReportsNoOutcome(t *testing.T) {
	withSpy(t, func(t *testing.T, s *spy, c *client.Client) {
		acquire(t, open(t, c, "holder"), "a")
		drain, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		result, _ := s.client.Run(t.Context(), client.Job{Locks: claims("a"), WaitContext: drain}, noWork)
		wantEqual(t, "result", result.Outcome, client.Drained)
		wantEqual(t, "outcomes", s.reported(), "UNSPECIFIED 0")
	})
}

func TestJobsThatGiveUpInTheBacklogAreReported(t *testing.T) {
	withSpy(t, func(t *testing.T, s *spy, c *client.Client) {
		acquire(t, open(t, c, "holder"), "a")
		s.on("open_session", s.delayResponse(time.Millisecond))
		var jobs sync.WaitGroup
		for range 2000 {
			jobs.Go(func() {
				result, _ := s.client.Run(t.Context(), client.Job{Name: "job", Locks: claims("a"), Wait: time.Minute}, noWork)
				wantEqual(t, "outcome", result.Outcome, client.TimedOut)
			})
		}
		jobs.Wait()
		opens, _ := s.sent("open_session")
		counted := strings.Count(s.reported(), "FAILED")
		for _, req := range opens {
			n, _ := strconv.Atoi(req.GetOpenSession().Metadata[pb.MetadataUnsent])
			counted += max(n-1, 0)
		}
		wantEqual(t, "jobs", counted, 2000)
		wantEqual(t, "the reports are in bulk", len(opens) < 300, true)
	})
}

func TestDrainPrecedesACancellation(t *testing.T) {
	withSpy(t, func(t *testing.T, s *spy, c *client.Client) {
		acquire(t, open(t, c, "holder"), "a")
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		result, _ := s.client.Run(ctx, client.Job{Locks: claims("a"), WaitContext: ctx}, noWork)
		wantEqual(t, "result", result.Outcome, client.Drained)
	})
}

func TestWorkThatOutlastsAStopHasLostItsLease(t *testing.T) {
	for _, stop := range []string{"revoke", "close"} {
		withSpy(t, func(t *testing.T, s *spy, c *client.Client) {
			result, _ := s.client.Run(t.Context(), client.Job{Locks: claims("a")}, func(_ context.Context, g *client.Group) error {
				if stop == "revoke" {
					revoke(t, c, g.Lease("a"), false)
				} else {
					go s.client.Close()
				}
				time.Sleep(time.Minute)
				return nil
			})
			wantEqual(t, stop, result.Outcome, client.LeaseLost)
		})
	}
}

func TestJobThatWouldWaitForItselfIsRejected(t *testing.T) {
	withSpy(t, func(t *testing.T, s *spy, _ *client.Client) {
		check(t, run(t.Context(), s.client, claims("a"), func(ctx context.Context, _ *client.Group) error {
			result, _ := s.client.Run(ctx, client.Job{Locks: claims("a")}, noWork)
			wantEqual(t, "result", result.Outcome, client.Rejected)
			wantEqual(t, "outcomes", s.reported(), "FAILED 0")
			return nil
		}))
	})
}

func TestClosingTheClientCancelsItsJobs(t *testing.T) {
	withSpy(t, func(t *testing.T, s *spy, _ *client.Client) {
		time.AfterFunc(time.Second, func() { _ = s.client.Close() })
		_ = run(t.Context(), s.client, claims("a"), func(ctx context.Context, _ *client.Group) error {
			<-ctx.Done()
			return ctx.Err()
		})
		wantEqual(t, "outcomes", s.reported(), "CANCELED 1")
	})
}

func TestSessionNamesTheInnermostParentsThatFit(t *testing.T) {
	var inherited []string
	for range 10 {
		inherited = append(inherited, uuid.NewString())
	}
	t.Setenv(pb.SessionsVariable, strings.Join(inherited, " ")+" \xff")
	manyLabels := make(map[string]string)
	for i := range 30 { // beside host and pid
		manyLabels[fmt.Sprint(i)] = "x"
	}
	withSpy(t, func(t *testing.T, s *spy, _ *client.Client) {
		check(t, run(t.Context(), s.client, nil, func(ctx context.Context, g *client.Group) error {
			parents := append(inherited, g.Session().ID())
			for count, metadata := range map[int]map[string]string{
				8: nil,
				2: {"host": "", "pid": "", "x": strings.Repeat("x", 4000)},
				0: manyLabels,
			} {
				_, err := s.client.Run(ctx, client.Job{Name: "job", Metadata: metadata}, noWork)
				check(t, err)
				opens, _ := s.sent("open_session")
				got := opens[len(opens)-1].GetOpenSession().Metadata[pb.MetadataParents]
				wantEqual(t, "parents", got, strings.Join(parents[len(parents)-count:], " "))
			}
			return nil
		}))
	})
}
