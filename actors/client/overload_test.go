package client_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// These tests count the requests of waiters, which must leave the service to the running jobs.

const maxResends = 128

func wantNoGap(t *testing.T, spy *spy) {
	t.Helper()
	if log := spy.log.String(); strings.Contains(log, "keepalive") {
		t.Errorf("the log reports a problem with keepalives: %s", log)
	}
}

func TestN5_PollsSubstituteForKeepAlives(t *testing.T) {
	for name, test := range map[string]struct {
		ttl   time.Duration
		holds bool
		want  int // keepalives in a minute
	}{
		"default TTL": {defaultTTL, false, 0},
		"short TTL":   {time.Second, false, 0},
		"long polls":  {time.Minute, false, 12},
		"a lease":     {defaultTTL, true, 12},
	} {
		t.Run(name, func(t *testing.T) {
			withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
				holder := acquire(t, open(t, c, "holder"), "L")
				s := open(t, spy.client, "a", client.SessionTTL(test.ttl))
				if test.holds {
					acquire(t, s, "other")
				}
				result := startAcquire(t.Context(), s, "L")
				time.Sleep(time.Minute)
				sent, _ := spy.sent("keep_alive")
				wantEqual(t, "keepalives", len(sent), test.want)
				check(t, holder.Release(t.Context()))
				check(t, <-result)
			})
		})
	}
}

func TestFirstPollReturnsBeforeAKeepAliveIsDue(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
		acquire(t, open(t, c, "holder"), "L")
		startAcquire(t.Context(), open(t, spy.client, "a"), "L")
		time.Sleep(2 * time.Second)
		spy.wantSent(t, "acquire", "[0s 1s]")
	})
}

func TestWaiterSendsKeepAlivesUntilItIsQueued(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
		acquire(t, open(t, c, "holder"), "L")
		s := open(t, spy.client, "a")
		// That an earlier request was queued says nothing about the next.
		_, err := s.Acquire(timeout(t, time.Second), "L")
		wantError(t, err, client.ErrLocked)

		spy.on("acquire", failWith(access.OverloadError("in_flight", 1)))
		result := startAcquire(t.Context(), s, "free")
		time.Sleep(time.Minute)
		spy.on("acquire", nil)
		check(t, <-result)
	})
}

func TestWaiterSendsKeepAlivesWhileItsCallbackBlocks(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
		holder := acquire(t, open(t, c, "holder"), "L")
		block := sync.OnceFunc(func() { time.Sleep(time.Minute) })
		onWait := client.OnWait(func(string, time.Duration, *pb.AcquireResponse) { block() })
		result := startAcquire(t.Context(), open(t, spy.client, "a"), "L", onWait)
		time.Sleep(2 * time.Minute)
		check(t, holder.Release(t.Context()))
		check(t, <-result)
		wantNoGap(t, spy)
	})
}

func TestGrantAfterALongWaitIsUsableAtOnce(t *testing.T) {
	// The grants arrive in all phases of a poll.
	for wait := time.Minute + 100*time.Millisecond; wait < 66*time.Second; wait += 700 * time.Millisecond {
		withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
			holder := open(t, c, "holder")
			acquire(t, holder, "L")
			time.AfterFunc(wait, func() { _ = holder.Close() })
			check(t, run(t.Context(), spy.client, claims("L"), func(ctx context.Context, g *client.Group) error {
				wantEqual(t, "start of the work", time.Since(spy.start), wait)
				for range 200 {
					wantBetween(t, "time left", time.Until(g.Leases()[0].Deadline()), 9900*time.Millisecond, defaultTTL)
					time.Sleep(100 * time.Millisecond)
				}
				return ctx.Err()
			}))
			wantNoGap(t, spy)
		})
	}
}

func TestKeepAlivesResumeWhenAWaiterGivesUp(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
		acquire(t, open(t, c, "holder"), "L")
		s := open(t, spy.client, "a")
		// Polls begin at 3 s, 8 s and so on, so the last that is answered was sent 9 s before the
		// end.
		_, err := s.Acquire(timeout(t, 67*time.Second), "L")
		wantError(t, err, client.ErrLocked)
		before, _ := spy.sent("keep_alive")
		time.Sleep(time.Minute)
		after, _ := spy.sent("keep_alive")
		wantEqual(t, "keepalives in a minute", len(after)-len(before), 12)
		wantNoGap(t, spy)
	})
}

func TestLostGrantIsNoticedWithoutKeepAlives(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
		holder := acquire(t, open(t, c, "holder"), "L")
		result := enqueue(t, open(t, spy.client, "a"), "L")
		time.Sleep(time.Minute)
		polling := make(chan struct{})
		spy.next("acquire", func(ctx context.Context, req *pb.Request) (*pb.Response, error) {
			close(polling)
			return spy.loseResponse(ctx, req)
		})
		<-polling
		check(t, holder.Release(t.Context()))
		wantEqual(t, "delay", elapsed(func() { check(t, <-result) }), defaultTTL/3+defaultTTL/8)
	})
}

// stallAcquires starts n acquires of free locks, and loses their requests until the caller calls
// resume, which waits for the grants. resending returns how many of them have been sent again.
func stallAcquires(t *testing.T, spy *spy, n int) (resending func() int, resume func()) {
	spy.on("acquire", loseRequest)
	var results []<-chan error
	for range n {
		s := open(t, spy.client, "a")
		results = append(results, startAcquire(t.Context(), s, s.ID()))
	}
	resending = func() (n int) {
		requests, _ := spy.sent("acquire")
		attempts := make(map[string]int)
		for _, req := range requests {
			id := req.GetAcquire().SessionId
			attempts[id]++
			if attempts[id] == 2 {
				n++
			}
		}
		return n
	}
	resume = func() {
		spy.on("acquire", nil)
		for _, result := range results {
			check(t, <-result)
		}
	}
	return resending, resume
}

func TestFewAcquiresAreSentAgainAtOnce(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		resending, resume := stallAcquires(t, spy, 3*maxResends)
		time.Sleep(20 * time.Second)
		wantEqual(t, "acquires that were sent again", resending(), maxResends)
		// Their lost attempts are still running, and must not keep the next ones from being sent.
		wantBetween(t, "time to recover", elapsed(resume), 0, 3*defaultTTL/8)
	})
}

func TestNoSessionOpensWhileManyAcquiresAreOverdue(t *testing.T) {
	for overdue, want := range map[int]error{maxResends/2 - 1: nil, maxResends / 2: context.DeadlineExceeded} {
		withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
			_, resume := stallAcquires(t, spy, overdue)
			time.Sleep(10 * time.Second)
			_, err := spy.client.NewSession(timeout(t, time.Minute), "impatient")
			wantError(t, err, want)

			patient := inBackground(func() error {
				_, err := spy.client.NewSession(t.Context(), "patient")
				return err
			})
			resume()
			check(t, <-patient)
		})
	}
}

func TestWaiterWhosePollCannotBeSentAgainKeepsItsSession(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
		holder := acquire(t, open(t, c, "holder"), "L")
		waiter := open(t, spy.client, "waiter")
		result := startAcquire(t.Context(), waiter, "L")
		time.Sleep(10 * time.Second)

		// The retries of other sessions take all slots, and then the waiter's poll fails.
		spy.on("acquire", func(context.Context, *pb.Request) (*pb.Response, error) {
			return nil, errors.New("connection reset")
		})
		for i := range 128 {
			startAcquire(t.Context(), open(t, spy.client, "other"), fmt.Sprint(i))
		}
		time.Sleep(20 * time.Second)
		spy.on("acquire", nil)
		check(t, holder.Release(t.Context()))
		check(t, <-result)
	})
}
