//go:build linux && integration

package main

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/locktest"
)

func TestCloseCycle(t *testing.T) {
	for _, test := range []struct {
		name     string
		ttls     [2]time.Duration // of the first leases
		want     error
		resolved int
	}{
		{"both leases held", [2]time.Duration{time.Hour, time.Hour}, nil, 1},
		{"first lease lost", [2]time.Duration{time.Second, time.Hour}, client.ErrLeaseLost, 0},
		{"second lease lost", [2]time.Duration{time.Hour, time.Second}, client.ErrLeaseLost, 0},
		{"both leases lost", [2]time.Duration{time.Second, time.Second}, client.ErrLeaseLost, 0},
	} {
		t.Run(test.name, func(t *testing.T) {
			locktest.Run(t, func(t *testing.T, env *locktest.Env) {
				sessions, leases := holdTwoLocks(t, env.Client, test.ttls)
				time.Sleep(time.Minute) // the sessions outlive the short leases, as in an outage

				w := &workload{history: newHistory()}
				if err := w.closeCycle(t.Context(), sessions, leases); !errors.Is(err, test.want) {
					t.Errorf("got %v, want %v", err, test.want)
				}
				if got := w.counts[deadlocksDone]; got != test.resolved {
					t.Errorf("resolved %d deadlocks, want %d", got, test.resolved)
				}
				must(t, w.check())
			})
		})
	}
}

// A forced revocation stands in for a service that breaks a cycle without telling the victim.
func TestDeadlockWithoutVictimIsCaught(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		sessions, leases := holdTwoLocks(t, env.Client, [2]time.Duration{time.Hour, time.Hour})
		_, err := admin.New(env.Client).Revoke(t.Context(), leases[0].Lock(), leases[0].Token(), true)
		must(t, err)

		w := &workload{history: newHistory()}
		must(t, w.closeCycle(t.Context(), sessions, leases))
		if err := w.check(); !errors.Is(err, errUnexpected) {
			t.Errorf("got %v, want %v", err, errUnexpected)
		}
	})
}

// A lock that is never released stands in for an unresolved deadlock.
func TestOneStuckDeadlockWorkerIsCaught(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		s, err := env.Client.NewSession(t.Context(), "obstacle")
		must(t, err)
		defer s.Close()
		_, err = s.Acquire(t.Context(), "deadlock/a/0")
		must(t, err)

		w := &workload{history: newHistory()}
		defer w.wg.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		w.startModes(ctx, env.Client, "a")
		w.startModes(ctx, env.Client, "b")
		time.Sleep(time.Second) // at time 0, every worker counts as having made progress
		if err := w.awaitProgress(ctx); err == nil || !strings.Contains(err.Error(), "deadlock/a") {
			t.Errorf("got %v, want an error about deadlock/a", err)
		}
	})
}

// holdTwoLocks opens two sessions, each with one lease that expires after the given time.
func holdTwoLocks(
	t *testing.T, c *client.Client, ttls [2]time.Duration,
) (sessions [2]*client.Session, leases [2]*client.Lease) {
	t.Helper()
	for i, name := range []string{"a", "b"} {
		var err error
		sessions[i], err = c.NewSession(t.Context(), name)
		must(t, err)
		leases[i], err = sessions[i].Acquire(t.Context(), name, client.ExpireAfter(ttls[i]))
		must(t, err)
	}
	return sessions, leases
}
