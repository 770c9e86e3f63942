//go:build unix

package run

import (
	"context"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// The locks a, b and c are held for 1, 2 and 3 minutes. Requests for the lock x are lost.
func TestWaitAndConnectTimeout(t *testing.T) {
	for args, want := range map[string]struct {
		code    int
		message string
		after   time.Duration
	}{
		"--lock a --lock c":                     {0, "nil", 3 * time.Minute},
		"--lock a --wait 0s":                    {cli.ExitLocked, `^"a" is locked\n  held by other`, 0},
		"--lock a --wait 0s --max-queue 1":      {cli.ExitLocked, `^"a" is locked\n`, 0},
		"--lock a --wait 1ns --max-queue 1":     {cli.ExitLocked, `^"a" is locked\n`, 1},
		"--lock a --wait 61s":                   {0, "nil", time.Minute},
		"--lock a --lock b --lock c --wait 90s": {cli.ExitLocked, `^"b" is locked\n`, 90 * time.Second},
		"--lock a --lock b --lock c --wait 150s": {
			cli.ExitLocked, `^"c" is locked\n`, 150 * time.Second,
		},
		"--lock x --wait 1s":             {cli.ExitUnavailable, "--connect-timeout", 30 * time.Second},
		"--lock a --lock x --wait 61s":   {cli.ExitUnavailable, "--connect-timeout", 30 * time.Second},
		"--lock free --lock x --wait 0s": {cli.ExitUnavailable, "--connect-timeout", 30 * time.Second},
	} {
		t.Run(args, func(t *testing.T) {
			inBubble(t, func(t *testing.T, h *harness) {
				for i, lock := range []string{"a", "b", "c"} {
					h.hold(lock, time.Duration(i+1)*time.Minute)
				}
				c := h.dropping(func(req *pb.Request) bool {
					return req.GetAcquire() != nil && strings.Contains(args, "--lock x")
				})
				_, err := h.acquire(c, args)
				wantExit(t, err, want.code, want.message)
				wantEqual(t, "time", h.elapsed(), want.after)
			})
		})
	}
}

func TestKubernetesJobCanStartDuringAnOutage(t *testing.T) {
	manifest, err := os.ReadFile("../../../../docs/deploy/job/cronjob.yaml")
	check(t, err)
	flags := regexp.MustCompile(`--(lock|ttl|wait|connect-timeout)=\S+`).FindAllString(string(manifest), -1)
	inBubble(t, func(t *testing.T, h *harness) {
		c := h.dropping(func(*pb.Request) bool { return h.elapsed() < 9*time.Minute })
		_, err := h.acquire(c, strings.Join(flags, " "))
		check(t, err)
	})
}

func TestZeroWaitJoinsNoQueue(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		h.hold("L", forever)
		c := h.connect(func(ctx context.Context, req *pb.Request) (*pb.Response, error) {
			resp, err := h.engine.RoundTrip(ctx, req)
			wantEqual(t, "position", resp.GetAcquire().GetPosition(), 0)
			return resp, err
		})
		_, err := h.acquire(c, "--lock L --wait 0s")
		wantExit(t, err, cli.ExitLocked, "is locked")
	})
}

func TestWaitDoesNotRestartWhenThePositionChanges(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		h.hold("L", forever)
		go h.acquire(h.client, "--lock L --wait 10s")
		h.lock("L")
		_, err := h.acquire(h.client, "--lock L --wait 1m")
		wantExit(t, err, cli.ExitLocked, "is locked")
		wantEqual(t, "time", h.elapsed(), time.Minute)
	})
}

func TestTimeOutsideQueuesDoesNotCountTowardWait(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		h.hold("a", 10*time.Second)
		h.hold("b", forever)
		c := h.connect(func(ctx context.Context, req *pb.Request) (*pb.Response, error) {
			if len(req.GetAcquire().GetLocks()) > 0 {
				time.Sleep(time.Second)
			}
			return h.engine.RoundTrip(ctx, req)
		})
		_, err := h.acquire(c, "--lock a --lock b --wait 1m")
		wantExit(t, err, cli.ExitLocked, `"b" is locked`)
		wantEqual(t, "time", h.elapsed(), 61*time.Second)
	})
}

func TestWaitThatEndsInAnOutageIsNoConflict(t *testing.T) {
	for wait, code := range map[string]int{"10s": cli.ExitLocked, "1m": cli.ExitUnavailable} {
		inBubble(t, func(t *testing.T, h *harness) {
			h.hold("b", forever)
			c := h.dropping(func(*pb.Request) bool { return h.elapsed() > 2*time.Second })
			_, err := h.acquire(c, "--lock a --lock b --wait "+wait)
			wantExit(t, err, code, "")
		})
	}
}

func TestLongWaitNamesTheBlockers(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		h.hold("a", time.Second, client.MinHold(time.Minute))
		for range 3 {
			h.hold("b", 2*time.Minute, client.Shared())
		}
		var stderr strings.Builder
		f := h.flags("--lock a --lock b --verbose")
		_, err := f.withLocks(t.Context(), h.client, f.ttl, &stderr, noReport, func(*heldLocks) error { return nil })
		check(t, err)
		wantEqual(t, "stderr", stderr.String(),
			`lkactor: waiting for "a" at position 1, under a minimum hold by other@w1, token 1, ends in 1m0s
lkactor: waiting for "b" at position 1, held by other@w1 and 2 more
lkactor: acquired "a", "b" after 2m0s
`)
	})
}

func TestWaitNamesALaterPause(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		h.hold("pool", 90*time.Second, client.Limit(1))
		for after, size := range map[time.Duration]int{time.Minute: 0, 30 * time.Second: 1} {
			time.AfterFunc(after, func() {
				if _, err := admin.New(h.client).SetPoolSize(t.Context(), "pool", size, false); err != nil {
					t.Error(err)
				}
			})
		}
		var stderr strings.Builder
		f := h.flags("--semaphore pool=1 --verbose --wait 2m")
		_, err := f.withLocks(t.Context(), h.client, f.ttl, &stderr, noReport, func(*heldLocks) error { return nil })
		wantExit(t, err, cli.ExitLocked, `^"pool" is locked\n  an admin has paused the pool$`)
		wantEqual(t, "stderr", stderr.String(), `lkactor: waiting for "pool" at position 1, held by other@w1
lkactor: waiting for "pool" at position 1, held by other@w1; an admin has set the pool's size to 1
lkactor: waiting for "pool" at position 1, held by other@w1; an admin has paused the pool
`)
	})
}

func TestOverloadedServiceIsAReasonToWait(t *testing.T) {
	for _, test := range []struct {
		flags          string
		overload, took time.Duration
		code           int
		message        string
	}{
		{"--lock free", 10 * time.Minute, 10 * time.Minute, 0, ""},
		{"--lock free --wait 20m", 10 * time.Minute, 10 * time.Minute, 0, ""},
		{"--lock free --wait 1s", 20 * time.Second, 20 * time.Second, 0, ""},
		{"--lock free --wait 5m", forever, 5 * time.Minute, cli.ExitUnavailable, "--wait has elapsed, because overloaded"},
		{"--lock free --wait 1s", forever, 30 * time.Second, cli.ExitUnavailable, "overloaded"},
		{"--lock free --wait 0s", forever, 30 * time.Second, cli.ExitUnavailable, "raise --connect-timeout"},
		{"--lock busy --wait 5m", time.Minute, 5 * time.Minute, cli.ExitLocked, "is locked"},
		{"--lock busy --wait 5s", time.Second, 5 * time.Second, cli.ExitLocked, "is locked"},
	} {
		t.Run(test.flags, func(t *testing.T) {
			inBubble(t, func(t *testing.T, h *harness) {
				h.hold("busy", forever)
				c := h.connect(func(ctx context.Context, req *pb.Request) (*pb.Response, error) {
					if req.GetOpenSession() == nil || h.elapsed() >= test.overload {
						return h.engine.RoundTrip(ctx, req)
					}
					err := pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "overloaded")
					err.RetryAfter = durationpb.New(100 * time.Millisecond)
					return err.Response(), nil
				})
				_, err := h.acquire(c, test.flags)
				wantExit(t, err, test.code, test.message)
				wantEqual(t, "time", h.elapsed().Truncate(time.Second), test.took)
			})
		})
	}
}

func TestShortWaitForAQuotaIsNotExtended(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		c := h.connect(func(context.Context, *pb.Request) (*pb.Response, error) {
			return access.QuotaFullError("sessions", 1).Response(), nil
		})
		_, err := h.acquire(c, "--lock L --wait 5s")
		wantExit(t, err, cli.ExitUnavailable, "sessions quota")
		wantEqual(t, "time", h.elapsed(), 5*time.Second)
	})
}

func TestEachKindOfLimitIsReportedOnce(t *testing.T) {
	for verbose, overloads := range map[bool]int{false: 0, true: 1} {
		var stderr strings.Builder
		p := waitPrinter{stderr: &stderr}
		for range 2 {
			p.observeLimit(pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "overloaded"), verbose)
			p.observeLimit(access.QuotaFullError("sessions", 1), verbose)
		}
		wantEqual(t, "lines about the overload", strings.Count(stderr.String(), "overloaded"), overloads)
		wantEqual(t, "lines about the quota", strings.Count(stderr.String(), "sessions quota"), 1)
	}
}
