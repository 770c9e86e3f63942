package graph_test

import (
	"context"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/graph"
	"github.com/leasekeeper/lkactor/actors/locktest"
)

func TestDrainedCheckpointStillConfirmsItsLeases(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		draining, drain := context.WithCancel(t.Context())
		defer drain()
		l := new(ledger)
		a := l.checkpoint("a", func(ctx context.Context, a graph.Attempt) error {
			drain()
			// The task is disconnected while its lock is revoked. It can learn of the revocation
			// only if its confirmation of the leases waits for the lock service, despite the drain.
			env.Disconnect("g/1/a")
			time.AfterFunc(8*time.Second, func() { env.Reconnect("g/1/a") })
			_, err := admin.New(env.Client).Revoke(ctx, "in", a.Lease("in").Token(), true)
			return err
		})
		a.Locks = []client.Claim{client.Lock("in", client.Shared())}
		g := night(a)
		g.WaitContext = draining
		wantError(t, check(t, env.Client, g, "a failed 1"), client.ErrLeaseLost)
		recorded, err := l.Done(t.Context(), "g/a", "1")
		wantError(t, err, nil)
		want(t, "recorded", recorded, false)
	})
}
