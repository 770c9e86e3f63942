package locktest_test

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
	"unsafe"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/locktest"
)

const ttl = 15 * time.Second

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("got error %v, want %v", err, want)
	}
}

func open(t *testing.T, env *locktest.Env, name string) *client.Session {
	t.Helper()
	s, err := env.Client.NewSession(t.Context(), name)
	check(t, err)
	t.Cleanup(func() { s.Close() })
	return s
}

func acquire(t *testing.T, s *client.Session) *client.Lease {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	l, err := s.Acquire(ctx, "L")
	check(t, err)
	return l
}

func TestDisconnectedSessionStopsBeforeItsLockPassesOn(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		start := time.Now()
		first := acquire(t, open(t, env, "a"))
		env.Disconnect("a")
		second := acquire(t, open(t, env, "b"))
		if waited := time.Since(start); waited != ttl {
			t.Errorf("the lock passed on after %v, want %v", waited, ttl)
		}
		wantError(t, context.Cause(first.Context()), client.ErrLeaseLost)

		// Only a job that ignores its context reaches the store.
		check(t, env.Client.Write(t.Context(), "L", "key", "new", second.Token()))
		wantError(t, env.Client.Write(first.Context(), "L", "key", "old", first.Token()), context.Canceled)
		wantError(t, env.Client.Write(t.Context(), "L", "key", "old", first.Token()), client.ErrStaleToken)
	})
}

func TestReconnectedSessionKeepsItsLease(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		l := acquire(t, open(t, env, "a"))
		env.Disconnect("a")
		time.Sleep(ttl / 2)
		env.Reconnect("a")
		time.Sleep(time.Minute)
		check(t, context.Cause(l.Context()))
	})
}

func TestDisconnectLosesParkedResponse(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		l := acquire(t, open(t, env, "holder"))
		start := time.Now()
		time.AfterFunc(time.Second, func() {
			env.Disconnect("waiter")
			wantError(t, l.Release(t.Context()), nil)
		})
		time.AfterFunc(3*time.Second, func() { env.Reconnect("waiter") })
		acquire(t, open(t, env, "waiter"))
		if waited := time.Since(start); waited < 3*time.Second {
			t.Errorf("the grant arrived after %v, while the session was disconnected", waited)
		}
	})
}

func TestDisconnectAppliesToLaterSessions(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		env.Disconnect("a")
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := env.Client.NewSession(ctx, "a")
		wantError(t, err, context.DeadlineExceeded)
	})
}

func TestDisconnectCopiesBorrowedName(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		buffer := []byte("orders")
		env.Disconnect(unsafe.String(&buffer[0], len(buffer)))
		clear(buffer)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := env.Client.NewSession(ctx, "orders")
		wantError(t, err, context.DeadlineExceeded)
	})
}

func TestSessionThatCannotCloseIsNoLeak(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		s, err := env.Client.NewSession(t.Context(), "a", client.SessionTTL(time.Hour))
		check(t, err)
		env.Disconnect("a")
		wantError(t, s.Close(), context.DeadlineExceeded)
	})
}

// TestMistakesFail runs each faulty test in a child process, and checks how it fails.
func TestMistakesFail(t *testing.T) {
	const childEnv = "LOCKTEST_RUN_FAULTY_TEST"
	leak := func(t *testing.T, env *locktest.Env) {
		s, err := env.Client.NewSession(t.Context(), "a")
		check(t, err)
		acquire(t, s)
	}
	tests := []struct {
		name, want string
		test       func(*testing.T, *locktest.Env)
	}{
		{"leak", `session "a" leaked, holding ["L"]`, leak},
		{"disconnected", `session "a" leaked`, func(t *testing.T, env *locktest.Env) {
			leak(t, env)
			env.Disconnect("a")
		}},
		{"typo", `no session was named "b"`, func(t *testing.T, env *locktest.Env) {
			open(t, env, "a")
			env.Disconnect("b")
		}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if os.Getenv(childEnv) != "" {
				locktest.Run(t, tt.test)
				return
			}
			cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run="+t.Name())
			cmd.Env = append(os.Environ(), childEnv+"=1")
			out, err := cmd.CombinedOutput()
			if err == nil || !strings.Contains(string(out), tt.want) || strings.Contains(string(out), "panic") {
				t.Errorf("the test ended with %v, want a failure that says %s:\n%s", err, tt.want, out)
			}
		})
	}
}
