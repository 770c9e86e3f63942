package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// transactions are the two methods that run a function with a group.
var transactions = map[string]func(*client.Session, context.Context, func(context.Context, *client.Group) error) error{
	"Transact":         (*client.Session).Transact,
	"TransactAndClose": (*client.Session).TransactAndClose,
}

func TestTransactionEndsWithItsContextAndLeavesMinHold(t *testing.T) {
	for name, transact := range transactions {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
				s := open(t, c, "a")
				err := transact(s, timeout(t, time.Minute), func(ctx context.Context, g *client.Group) error {
					_, err := g.Acquire(ctx, "L", client.MinHold(time.Hour))
					check(t, err)
					wantEqual(t, "ctx is not done", sleep(ctx, 2*time.Minute), false)
					wantLock(t, c, "L", "a")
					return io.EOF
				})
				wantEqual(t, "error", err, io.EOF)
				wantLock(t, c, "L", "(min hold)")
				wantEqual(t, "the session is open", s.Err() == nil, name == "Transact")
			})
		})
	}
}

func TestTransactionIgnoresAFailureToPassTheLocksOn(t *testing.T) {
	for name, transact := range transactions {
		t.Run(name, func(t *testing.T) {
			withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
				spy.on("release", loseRequest)
				spy.on("close_session", loseRequest)
				s := open(t, spy.client, "a")
				check(t, transact(s, timeout(t, time.Hour), func(ctx context.Context, g *client.Group) error {
					_, err := g.Acquire(ctx, "L")
					return err
				}))
				wantEqual(t, "time", time.Since(spy.start), 5*time.Second)
				wantError(t, s.Close(), context.DeadlineExceeded)
			})
		})
	}
}

func TestTransactionReportsALossOnceAndDoesNotRetry(t *testing.T) {
	for name, transact := range transactions {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
				s := open(t, c, "a")
				err := transact(s, timeout(t, time.Hour), func(ctx context.Context, g *client.Group) error {
					l, err := g.Acquire(ctx, "L")
					check(t, err)
					revoke(t, c, l, false)
					<-ctx.Done()
					return context.Cause(ctx)
				})
				wantMessage(t, err, `^lock "L", token 1: lease lost: revoked$`)
			})
		})
	}
}

func TestVictimIsNotRetried(t *testing.T) {
	for name, transact := range transactions {
		for reason, test := range map[string]struct{ result, want error }{
			"after a success":      {nil, client.ErrLeaseLost},
			"after a cancellation": {io.EOF, context.Canceled},
		} {
			t.Run(name+" "+reason, func(t *testing.T) {
				inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
					older := open(t, c, "older")
					acquire(t, older, "A")
					s := open(t, c, "victim")
					ctx, cancel := context.WithCancel(t.Context())
					defer cancel()
					calls := 0
					err := transact(s, ctx, func(ctx context.Context, g *client.Group) error {
						calls++
						_, _ = g.Acquire(ctx, "B")
						enqueue(t, older, "B")
						_, _ = g.Acquire(ctx, "A")
						time.AfterFunc(time.Millisecond, cancel) // during the backoff
						return test.result
					})
					wantError(t, err, client.ErrDeadlock, test.want)
					wantEqual(t, "backed off", errors.Is(err, context.Canceled), test.result != nil)
					wantEqual(t, "calls", calls, 1)
					wantLock(t, c, "B", "older")
					wantEqual(t, "the session is open", s.Err() == nil, name == "Transact")
				})
			})
		}
	}
}

func TestWithLockReportsAFailureToOpenItsSession(t *testing.T) {
	withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
		spy.next("open_session", refuse(pb.Reason_REASON_LIMIT_EXCEEDED))
		wantError(t, spy.client.WithLock(t.Context(), "L", doNothing), client.ErrLimitExceeded)
	})
}

func TestWithLockCallsItsFunctionOnce(t *testing.T) {
	for _, result := range []error{client.ErrLeaseLost, client.ErrSessionNotFound, client.ErrDeadlock} {
		inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
			err := c.WithLock(timeout(t, time.Second), "L", func(_ context.Context, l *client.Lease) error {
				wantEqual(t, "token", l.Token(), 1)
				wantLock(t, c, "L", filepath.Base(os.Args[0]))
				return result
			})
			wantEqual(t, "error", err, result)
		})
	}
}

func TestWithLockStartsOverOnlyAfterAnExpiry(t *testing.T) {
	ended := func(context.Context, *pb.Request) (*pb.Response, error) {
		resp := &pb.AcquireResponse{Status: pb.AcquireStatus_ACQUIRE_STATUS_ENDED}
		return &pb.Response{Result: &pb.Response_Acquire{Acquire: resp}}, nil
	}
	for name, test := range map[string]struct {
		first transportFunc
		want  error
	}{
		"of the lease":   {ended, nil},
		"of the session": {refuse(pb.Reason_REASON_SESSION_NOT_FOUND), nil},
		"other error":    {refuse(pb.Reason_REASON_LIMIT_EXCEEDED), client.ErrLimitExceeded},
	} {
		t.Run(name, func(t *testing.T) {
			withSpy(t, func(t *testing.T, spy *spy, _ *client.Client) {
				spy.next("acquire", test.first)
				wantError(t, spy.client.WithLock(t.Context(), "L", doNothing), test.want)
				wantEqual(t, "paused", time.Since(spy.start) > 0, test.want == nil)
			})
		})
	}
}

// A session that was ended by force looks like one that has expired, so WithLock queues again.
func TestWithLockStopsIfItsWaitIsRevokedWithoutForce(t *testing.T) {
	for force, want := range map[bool]error{false: client.ErrRevoked, true: client.ErrLocked} {
		inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
			acquire(t, open(t, c, "other"), "L")
			result := inBackground(func() error { return c.WithLock(timeout(t, time.Minute), "L", doNothing) })
			lock, err := c.GetLock(t.Context(), "L")
			check(t, err)
			_, err = c.RevokeSession(t.Context(), lock.Waiters[0].Session.Id, force)
			check(t, err)
			wantError(t, <-result, want)
		})
	}
}

func TestVictimWarnsOnceAtItsTenthAbort(t *testing.T) {
	for name, run := range map[string]func(*client.Session) error{
		"Transact": func(s *client.Session) error {
			return s.Transact(context.Background(), func(ctx context.Context, g *client.Group) error {
				return g.AcquireAll(ctx, claims("A B")...)
			})
		},
		"AcquireAll": func(s *client.Session) error {
			_, err := s.AcquireAll(context.Background(), claims("A B")...)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			withSpy(t, func(t *testing.T, spy *spy, c *client.Client) {
				older := open(t, c, "older")
				b := acquire(t, older, "B")
				victim := open(t, spy.client, "victim")
				result := inBackground(func() error { return run(victim) })
				for aborts := 1; aborts <= 25; aborts++ {
					check(t, acquire(t, older, "A").Release(t.Context()))
					time.Sleep(6 * time.Second) // longer than the victim's pause
					warnings := strings.Count(spy.log.String(), "level=WARN")
					wantEqual(t, fmt.Sprint("warnings after abort ", aborts), warnings, min(aborts/10, 1))
				}
				check(t, b.Release(t.Context()))
				check(t, <-result)
				wantMessage(t, errors.New(spy.log.String()),
					`WARN msg=".*run fewer jobs at once.*count.*semaphore.*" session=victim aborts=10 error=.*deadlock victim`)
			})
		})
	}
}
