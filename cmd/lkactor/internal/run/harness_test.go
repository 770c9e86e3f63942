//go:build unix

package run

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/run/guard"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantEqual[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s = %v, want %v", what, got, want)
	}
}

// wantExit checks that err has an exit code, and that its message matches pattern.
func wantExit(t *testing.T, err error, code int, pattern string) {
	t.Helper()
	if got := cli.ExitCode(err); got != code || !regexp.MustCompile(pattern).MatchString(fmt.Sprint(err)) {
		t.Errorf("got exit code %d and %q, want %d and %q", got, fmt.Sprint(err), code, pattern)
	}
}

// parseFlags parses the flags that run and acquire share. The session is named "job".
func parseFlags(args ...string) (*lockFlags, error) {
	f := new(lockFlags)
	cmd := new(cobra.Command)
	cmd.SetErr(io.Discard)
	f.add(cmd.Flags())
	cmd.Flags().DurationVar(&f.ttl, "ttl", 15*time.Second, "")
	if err := cmd.ParseFlags(args); err != nil {
		return nil, err
	}
	return f, f.complete(cmd, "job", make(map[string]string))
}

type harness struct {
	t      *testing.T
	engine client.Transport
	client *client.Client
	start  time.Time
}

// inBubble runs a test on a fake clock, with a new engine and without inherited locks.
func inBubble(t *testing.T, test func(*testing.T, *harness)) {
	setEnv(t, "")
	synctest.Test(t, func(t *testing.T) {
		system := systemtest.New(t)
		engine, err := actors.Start(system, actors.Config{ForgetOnce: true})
		check(t, err)
		t.Cleanup(func() { check(t, engine.Stop(context.Background())) })
		h := &harness{t: t, engine: engine.Transport(), start: time.Now()}
		h.client = h.connect(h.engine.RoundTrip)
		test(t, h)
	})
}

// setEnv sets the variables that describe leases, as in "TOKEN=1 SCOPE=L", and clears the others.
func setEnv(t *testing.T, assignments string) {
	for _, name := range []string{"TOKEN", "SCOPE", "SLOT", "LEASES", "SESSION", "SESSIONS"} {
		t.Setenv("LKACTOR_"+name, "")
	}
	for assignment := range strings.FieldsSeq(assignments) {
		name, value, _ := strings.Cut(assignment, "=")
		t.Setenv("LKACTOR_"+name, value)
	}
}

type transportFunc func(context.Context, *pb.Request) (*pb.Response, error)

func (f transportFunc) RoundTrip(ctx context.Context, req *pb.Request) (*pb.Response, error) {
	return f(ctx, req)
}

func (h *harness) connect(transport transportFunc) *client.Client {
	c := client.New(transport)
	h.t.Cleanup(func() { _ = c.Close() })
	return c
}

// dropping returns a client that loses the requests for which drop returns true.
func (h *harness) dropping(drop func(*pb.Request) bool) *client.Client {
	return h.connect(func(ctx context.Context, req *pb.Request) (*pb.Response, error) {
		if drop(req) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		return h.engine.RoundTrip(ctx, req)
	})
}

func (h *harness) elapsed() time.Duration { return time.Since(h.start) }

func (h *harness) flags(args string) *lockFlags {
	h.t.Helper()
	f, err := parseFlags(strings.Fields(args)...)
	check(h.t, err)
	return f
}

// acquire acquires locks as run does with the given flags, and holds them until the test ends. The
// error has an exit code.
func (h *harness) acquire(c *client.Client, args string) (*heldLocks, error) {
	ctx, cancel := context.WithTimeout(h.t.Context(), time.Hour)
	defer cancel()
	f := h.flags(args)
	started := make(chan *heldLocks)
	ended := make(chan error, 1)
	go func() {
		_, err := f.withLocks(ctx, c, f.ttl, io.Discard, noReport, func(held *heldLocks) error {
			started <- held
			<-h.t.Context().Done()
			return nil
		})
		ended <- err
	}()
	select {
	case held := <-started:
		return held, nil
	case err := <-ended:
		return nil, err
	}
}

// run runs a job in which command stands in for the guard. It returns the error, if any, that
// replaces the command's exit code.
func (h *harness) run(f *lockFlags, command func(*heldLocks) guard.Result) error {
	h.t.Helper()
	var held *heldLocks
	var result guard.Result
	outcome, err := f.withLocks(h.t.Context(), h.client, f.ttl, io.Discard, noReport, func(locks *heldLocks) error {
		held = locks
		result = command(held)
		return held.conclude(result)
	})
	if !outcome.Started {
		return err
	}
	return held.exit(result, outcome, err)
}

func (h *harness) mustAcquire(args string) *heldLocks {
	h.t.Helper()
	held, err := h.acquire(h.client, args)
	check(h.t, err)
	return held
}

// hold acquires a lock in a session named "other", and closes that session after d.
func (h *harness) hold(lock string, d time.Duration, opts ...client.Option) *client.Session {
	h.t.Helper()
	s, err := h.client.NewSession(h.t.Context(), "other", client.Metadata(map[string]string{"host": "w1"}))
	check(h.t, err)
	_, err = s.Acquire(h.t.Context(), lock, opts...)
	check(h.t, err)
	time.AfterFunc(d, func() { _ = s.Close() })
	return s
}

const forever = 24 * time.Hour

func (h *harness) lock(name string) *pb.Lock {
	synctest.Wait()
	lock, err := admin.New(h.client).GetLock(h.t.Context(), name)
	check(h.t, err)
	return lock
}

func (h *harness) revoke(lock string, force bool) {
	_, err := admin.New(h.client).Revoke(h.t.Context(), lock, client.Token(h.lock(lock).Holders[0].Lease.Token), force)
	check(h.t, err)
}

func noReport(error) client.Report { return client.Report{} }
