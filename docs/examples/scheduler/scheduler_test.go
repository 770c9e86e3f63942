//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/server"
)

// runMainEnv makes the test binary act as the scheduler.
const runMainEnv = "SCHEDULER_TEST_RUN_MAIN"

func TestMain(m *testing.M) {
	if os.Getenv(runMainEnv) != "" {
		main()
		return
	}
	m.Run()
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, os.Args[0], args...)
	cmd.Env = append(os.Environ(), runMainEnv+"=1")
	cmd.Stderr = os.Stderr
	return cmd
}

// TestScheduler uses one engine for all subtests, because starting the remote package twice in one
// process races on gRPC's global logger.
func TestScheduler(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	system := newSystem()
	defer system.Shutdown()
	r := startRemote(system, 0)
	defer r.Shutdown(false)
	_, port, err := net.SplitHostPort(system.Address())
	check(t, err)
	engine, err := actors.Start(system, actors.Config{Name: engineName})
	check(t, err)
	defer engine.Stop(ctx)

	listener, err := net.Listen("tcp", loopback+":0")
	check(t, err)
	srv := server.New(engine, server.Config{})
	go srv.Serve(listener)
	defer srv.Close()
	t.Setenv("LKACTOR_SERVER", listener.Addr().String())
	for _, name := range []string{"LKACTOR_CA", "LKACTOR_CERT", "LKACTOR_API_KEY_FILE"} {
		t.Setenv(name, "")
	}
	c, err := dial(ctx)
	check(t, err)
	defer c.Close()

	t.Run("embedded/Output", func(t *testing.T) { testOutput(t, command(ctx)) })
	for mode, engineFlag := range map[string]string{"remote": "-remote=" + port, "server": "-server"} {
		t.Run(mode+"/Output", func(t *testing.T) { testOutput(t, command(ctx, engineFlag)) })
		t.Run(mode+"/FrozenWorkerLosesLock", func(t *testing.T) {
			testFrozenWorker(ctx, t, c, engineFlag)
		})
	}
}

func testOutput(t *testing.T, cmd *exec.Cmd) {
	out, err := cmd.Output()
	check(t, err)
	lines := []string{
		"starts over", "transfer-ab finished", "transfer-ba finished",
		"cleanup panics", "cleanup finished",
		"report finished", "failed", "report-stalled failed: stale token",
	}
	for i := range *exports {
		lines = append(lines, fmt.Sprintf("export-%d uses warehouse#", i), fmt.Sprintf("export-%d finished", i))
	}
	for _, line := range lines {
		if strings.Count(string(out), line) != 1 {
			t.Fatalf("want %q exactly once in:\n%s", line, out)
		}
	}
}

func testFrozenWorker(ctx context.Context, t *testing.T, c *client.Client, engineFlag string) {
	const (
		lock = "exports/0"
		ttl  = 3 * time.Second
	)
	worker := command(ctx, engineFlag, "-exports=1", "-work=1h", "-ttl="+ttl.String())
	check(t, worker.Start())
	defer worker.Wait()
	defer worker.Process.Kill()

	// Freeze the worker right after a keepalive. That is the worst case, and no other keepalive is
	// in flight then.
	for range time.Tick(10 * time.Millisecond) {
		state, err := c.GetLock(ctx, lock)
		check(t, err)
		if len(state.Holders) == 0 {
			continue
		}
		// The job's other acquires extend the lease too, but only by a moment.
		holder := state.Holders[0]
		grantToExpiry := holder.HeldFor.AsDuration() + holder.Lease.Remaining.AsDuration()
		if grantToExpiry > ttl+ttl/4 {
			break
		}
	}
	revision, err := c.Revision(ctx)
	check(t, err)
	freeze(t, worker.Process)
	err = c.WithLock(ctx, lock, func(context.Context, *client.Lease) error { return nil })
	check(t, err)

	// The successor's session marks the time of the freeze on the engine's clock.
	var frozen time.Time
	var ended *client.Event
	for event, err := range c.Watch(ctx, &client.WatchRequest{AfterRevision: &revision}) {
		check(t, err)
		if event.Type == client.EventSessionOpened {
			frozen = event.Time.AsTime()
		} else if event.Lock == lock && event.Type == client.EventLeaseEnded {
			ended = event
		} else if event.Lock == lock && event.Type == client.EventGranted {
			break
		}
	}
	held := ended.GetTime().AsTime().Sub(frozen)
	t.Logf("the frozen worker kept its lock for %v", held)
	if ended.GetCause() != client.CauseSessionExpired || held > ttl {
		t.Errorf("got %v, want the session to expire within %v", ended, ttl)
	}
}

// freeze stops a child process and waits until it has stopped.
func freeze(t *testing.T, p *os.Process) {
	check(t, p.Signal(syscall.SIGSTOP))
	for {
		if _, err := syscall.Wait4(p.Pid, nil, syscall.WUNTRACED, nil); !errors.Is(err, syscall.EINTR) {
			check(t, err)
			return
		}
	}
}
