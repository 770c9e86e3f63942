//go:build unix

package run

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// detach returns a session with the locks a and b and a TTL of an hour, as acquire leaves it.
func (h *harness) detach() detachedSession { return h.detachWith("a", "b") }

func (h *harness) detachWith(first, second string) detachedSession {
	s, err := h.client.NewSession(h.t.Context(), "acquire",
		client.SessionTTL(time.Hour), client.Metadata(map[string]string{cli.LockCountKey: "2"}))
	check(h.t, err)
	for _, lock := range []string{first, second} {
		_, err := s.Acquire(h.t.Context(), lock)
		check(h.t, err)
	}
	s.Detach()
	return detachedSession{id: s.ID(), lockCount: 2}
}

func (h *harness) leasesOf(s detachedSession) []*pb.Lease {
	state, err := admin.New(h.client).GetSession(h.t.Context(), s.id)
	check(h.t, err)
	return state.Leases
}

func TestRenewExtendsOnlyAnIntactSession(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		s := h.detach()
		t.Setenv(sessionVariable, s.id)
		time.Sleep(time.Minute)
		_, err := renew(t.Context(), h.client, shell{})
		check(t, err)
		h.revoke("b", false)
		time.Sleep(time.Minute)
		_, err = renew(t.Context(), h.client, shell{})
		wantExit(t, err, cli.ExitLost, `revoked "b"`)
		wantEqual(t, "time left", h.leasesOf(s)[0].Remaining.AsDuration(), 59*time.Minute)
	})
}

func TestRenewInTheBackgroundWaitsForTheNoteOfARelease(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	inBubble(t, func(t *testing.T, h *harness) {
		outer, inner := h.detach(), h.detachWith("c", "d")
		t.Setenv(sessionVariable, inner.id)
		t.Setenv(shellVariable, fmt.Sprint(os.Getpid(), ".2"))
		t.Setenv(acquiredVariable, outer.id+": "+inner.id+":")
		sh := callingShell()
		var wg sync.WaitGroup
		defer wg.Wait()
		slow := h.dropping(func(req *pb.Request) bool {
			if req.GetCloseSession() != nil {
				time.Sleep(2 * time.Second)
			}
			return false
		})
		wg.Go(func() { _, _ = release(t.Context(), slow, sh) })
		time.Sleep(time.Second)
		_, err := inner.close(t.Context(), h.client) // as if only the response were late
		check(t, err)

		leases, err := renew(t.Context(), h.client, sh)
		check(t, err)
		wantEqual(t, "renewed leases", len(leases), 2)
		time.Sleep(time.Minute) // for the retries of the slow request
	})
}

var sessionActions = map[string]func(detachedSession, context.Context, *client.Client) ([]*pb.Lease, error){
	"release": detachedSession.close,
	"renew": func(s detachedSession, ctx context.Context, c *client.Client) ([]*pb.Lease, error) {
		return s.renew(ctx, c, 0)
	},
}

func TestLossJustBeforeTheRequestIsReported(t *testing.T) {
	for name, act := range sessionActions {
		for force, want := range map[bool]string{false: `revoked "b"`, true: "no longer holds 1 of its 2"} {
			t.Run(name, func(t *testing.T) {
				inBubble(t, func(t *testing.T, h *harness) {
					s := h.detach()
					h.revoke("b", force)
					_, err := act(s, t.Context(), h.client)
					wantExit(t, err, cli.ExitLost, want)
				})
			})
		}
	}
}

func TestSessionThatEndsJustBeforeTheRequestIsALoss(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		s := h.detach()
		time.Sleep(time.Hour)
		for _, act := range sessionActions {
			_, err := act(s, t.Context(), h.client)
			wantExit(t, err, cli.ExitLost, "the locks are not held")
		}
	})
}

func TestReleaseReportsAFailureToClose(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		s := h.detach()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := s.close(ctx, h.dropping(func(*pb.Request) bool { return true }))
		wantExit(t, err, cli.ExitFailed, "close session")
	})
}

func TestSessionIDMustBeAsPrinted(t *testing.T) {
	const id = "abcdef00-0000-4000-8000-000000000000"
	check(t, checkSessionID(id))
	for _, other := range []string{strings.ToUpper(id), "urn:uuid:" + id} {
		wantExit(t, checkSessionID(other), cli.ExitUsage, "not a session ID")
	}
}

func TestHandOverRaisesTheTTLOnlyAfterItsOutput(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		held := h.mustAcquire("--lock L")
		a := acquireFlags{lockFlags: *h.flags("--lock L --ttl 1h")}
		reader, blocked := io.Pipe()
		defer reader.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		wantExit(t, a.handOver(ctx, h.client, parents{}, held, blocked), cli.ExitFailed, "deadline exceeded")
		wantEqual(t, "time left", h.lock("L").Holders[0].Lease.Remaining.AsDuration(), 15*time.Second)

		check(t, a.handOver(t.Context(), h.client, parents{}, held, io.Discard))
		wantEqual(t, "time left", h.lock("L").Holders[0].Lease.Remaining.AsDuration(), time.Hour)
	})
}

func TestHandOverFails(t *testing.T) {
	for name, test := range map[string]struct {
		fault func(*harness)
		code  int
		want  string
		after time.Duration
	}{
		"lost lease":  {func(h *harness) { h.revoke("b", true) }, cli.ExitLost, "no longer holds 1 of its 2", 0},
		"no response": {after: 30 * time.Second, code: cli.ExitUnavailable, want: "extend session"},
		"no parent":   {func(*harness) { originalParent = -1 }, cli.ExitFailed, "parent process has ended", 0},
	} {
		t.Run(name, func(t *testing.T) {
			// Under nohup, the end of the parent would not count.
			signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
			defer signal.Reset(syscall.SIGHUP)
			defer func(parent int) { originalParent = parent }(originalParent)
			inBubble(t, func(t *testing.T, h *harness) {
				held := h.mustAcquire("--lock a --lock b")
				a := acquireFlags{lockFlags: *h.flags("--lock a --lock b --ttl 1h")}
				if test.fault != nil {
					test.fault(h)
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
				defer cancel()
				c := h.dropping(func(*pb.Request) bool { return test.fault == nil })
				wantExit(t, a.handOver(ctx, c, parents{}, held, io.Discard), test.code, test.want)
				wantEqual(t, "time", h.elapsed(), test.after)
			})
		})
	}
}
