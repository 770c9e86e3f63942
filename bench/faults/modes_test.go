//go:build linux && integration

package main

import (
	"errors"
	"testing"
	"time"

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
				var sessions [2]*client.Session
				var leases [2]*client.Lease
				for i, name := range []string{"a", "b"} {
					var err error
					sessions[i], err = env.Client.NewSession(t.Context(), name)
					must(t, err)
					leases[i], err = sessions[i].Acquire(t.Context(), name, client.ExpireAfter(test.ttls[i]))
					must(t, err)
				}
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
