package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/durable"
	"github.com/leasekeeper/lkactor/actors/job"
	"github.com/leasekeeper/lkactor/actors/locktest"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// open opens a session that cannot expire during a test. An empty runID means no label.
func open(t *testing.T, c *client.Client, name, runID string) *client.Session {
	t.Helper()
	options := []client.SessionOption{client.SessionTTL(time.Hour)}
	if runID != "" {
		options = append(options, client.Metadata(map[string]string{"run": runID}))
	}
	s, err := c.NewSession(t.Context(), name, options...)
	check(t, err)
	t.Cleanup(func() { s.Close() })
	return s
}

func newRun(t *testing.T, c *client.Client, dir string) (runID string) {
	t.Helper()
	runID, err := replacePreviousRun(t.Context(), c, dir)
	check(t, err)
	return runID
}

func wantSessions(t *testing.T, c *client.Client, want ...string) {
	t.Helper()
	var got []string
	for session, err := range admin.New(c).Sessions(t.Context(), "") {
		check(t, err)
		got = append(got, session.Info.Name)
	}
	if !slices.Equal(got, want) {
		t.Errorf("got the sessions %q, want %q", got, want)
	}
}

// A node that moves to another machine keeps its name, but its old process may still be running.
func TestNewDirectoryEndsNoSession(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		open(t, env.Client, "old machine", newRun(t, env.Client, t.TempDir()))
		open(t, env.Client, "outside", "")
		newRun(t, env.Client, t.TempDir())
		wantSessions(t, env.Client, "old machine", "outside")
	})
}

// A power cut can leave the file empty.
func TestEmptyRunIDEndsNoSession(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		dir := t.TempDir()
		check(t, os.WriteFile(filepath.Join(dir, "run-id"), nil, 0o600))
		open(t, env.Client, "outside", "")
		newRun(t, env.Client, dir)
		wantSessions(t, env.Client, "outside")
	})
}

func TestInterruptedReplacementIsRepeated(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		dir := t.TempDir()
		runID := newRun(t, env.Client, dir)
		for range 1500 { // more than a page
			open(t, env.Client, "dead", runID)
		}
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := replacePreviousRun(canceled, env.Client, dir); !errors.Is(err, context.Canceled) {
			t.Fatalf("got error %v, want a cancellation", err)
		}
		newRun(t, env.Client, dir)
		wantSessions(t, env.Client)
	})
}

// slowRevocations is a transport on which each revocation takes syncTime.
type slowRevocations struct{ client.Transport }

const syncTime = 4 * time.Millisecond

func (s slowRevocations) RoundTrip(ctx context.Context, req *client.Request) (*client.Response, error) {
	if req.GetRevokeSession() != nil {
		time.Sleep(syncTime)
	}
	return s.Transport.RoundTrip(ctx, req)
}

func TestRevocationsAreConcurrentAndBounded(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		engine, err := actors.Start(env.System, actors.Config{})
		check(t, err)
		defer engine.Stop(t.Context())
		c := client.New(slowRevocations{job.NewTransport(env.System, engine.PID())})
		defer c.Close()

		const rounds = 3
		dir := t.TempDir()
		runID := newRun(t, c, dir)
		for range rounds * maxRevoking {
			open(t, c, "dead", runID)
		}
		start := time.Now()
		newRun(t, c, dir)
		if took := time.Since(start); took != rounds*syncTime {
			t.Errorf("took %v, want %v", took, rounds*syncTime)
		}
		wantSessions(t, c)
	})
}

func TestOnlyUnfinishedWorkLosesItsMinimumHold(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		ctx := t.Context()
		dir := t.TempDir()
		dead := open(t, env.Client, "dead", newRun(t, env.Client, dir))
		finished, err := dead.Acquire(ctx, "finished", client.MinHold(time.Hour))
		check(t, err)
		check(t, finished.Release(ctx))
		_, err = dead.Acquire(ctx, "unfinished", client.MinHold(time.Hour))
		check(t, err)

		next := open(t, env.Client, "next", newRun(t, env.Client, dir))
		if _, err := next.Acquire(ctx, "finished", client.NoWait()); !errors.Is(err, client.ErrLocked) {
			t.Errorf("got error %v, want ErrLocked", err)
		}
		_, err = next.Acquire(ctx, "unfinished", client.NoWait())
		check(t, err)
	})
}

// A member is one of three embedded engines.
type member struct {
	client *client.Client
	runID  string
	crash  func() // stops the engine, which ends no session, and unlocks the directory
}

func startMember(t *testing.T, dir, name string, addresses map[string]string) *member {
	journal, err := durable.Open(dir, durable.Config{Member: name, Cluster: &durable.Cluster{Members: addresses}})
	check(t, err)
	engine, err := actors.Start(systemtest.New(t), actors.Config{Journal: journal})
	check(t, err)
	crash := func() {
		check(t, engine.Stop(context.Background()))
		check(t, journal.Close())
	}
	t.Cleanup(crash)
	return &member{client: engine.Client(), crash: crash}
}

// freeAddresses returns unused loopback addresses, below the range of ephemeral ports.
func freeAddresses(t *testing.T, names ...string) map[string]string {
	addresses := map[string]string{}
	for range 1000 {
		l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", 32_000+rand.N(700)))
		if err != nil {
			continue
		}
		defer l.Close()
		addresses[names[len(addresses)]] = l.Addr().String()
		if len(addresses) == len(names) {
			return addresses
		}
	}
	t.Fatal("no ports are free")
	return nil
}

func TestRestartedMemberEndsOnlyItsOwnSessions(t *testing.T) {
	addresses := freeAddresses(t, "a", "b", "c")
	dirs := map[string]string{}
	members := map[string]*member{}
	for name := range addresses {
		dirs[name] = t.TempDir()
		members[name] = startMember(t, dirs[name], name, addresses)
	}
	for name, m := range members {
		m.runID = newRun(t, m.client, dirs[name])
	}
	for name, m := range members {
		_, err := open(t, m.client, "job@"+name, m.runID).Acquire(t.Context(), name)
		check(t, err)
	}
	open(t, members["b"].client, "outside", "")

	members["a"].crash()
	restarted := startMember(t, dirs["a"], "a", addresses)
	wantSessions(t, restarted.client, "job@a", "job@b", "job@c", "outside")
	runID := newRun(t, restarted.client, dirs["a"])
	wantSessions(t, restarted.client, "job@b", "job@c", "outside")
	_, err := open(t, restarted.client, "job@a", runID).Acquire(t.Context(), "a", client.NoWait())
	check(t, err)
}
