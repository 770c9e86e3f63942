//go:build integration

package durable

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
)

// Each job needs two neighbors in a ring of locks, so most of them wait, and some move (N15).
func TestSetsAcrossLeaderChange(t *testing.T) {
	t.Parallel()
	const ring = 5
	for _, at := range []step{"QUEUED", "GRANTED"} {
		for name, change := range leaderChanges {
			if testing.Short() && name != "crash" {
				continue
			}
			runBubble(t, fmt.Sprint(at, "/", name), func(t *testing.T) {
				c := newCluster(t, Config{})
				old := c.leader()
				transport := &interruption{cluster: c, at: at, depose: func() { change(c, old) }}
				cl := client.New(transport)
				defer cl.Close()

				// With OnWait, the first poll returns QUEUED instead of being parked until the grant.
				onWait := client.OnWait(func(string, time.Duration, *client.AcquireResponse) {})
				var jobs sync.WaitGroup
				for i := range 2 * ring {
					locks := []client.Claim{client.Lock(fmt.Sprint(i%ring), onWait), client.Lock(fmt.Sprint((i + 1) % ring))}
					jobs.Go(func() {
						result, err := cl.Run(t.Context(), client.Job{Locks: locks, TTL: time.Minute}, checkLeases(cl))
						if err != nil || result.Attempts != 1 {
							t.Errorf("job %d ended with %v after %d attempts", i, err, result.Attempts)
						}
					})
					time.Sleep(100 * time.Millisecond)
				}
				jobs.Wait()
				equal(t, "the leader has changed", transport.done.Load() && c.leader() != old, true)
			})
		}
	}
}

// checkLeases returns work that fails unless the service has both of its leases, and takes 5 s.
func checkLeases(cl *client.Client) func(context.Context, *client.Group) error {
	return func(ctx context.Context, g *client.Group) error {
		session, err := admin.New(cl).GetSession(ctx, g.Session().ID())
		if err != nil || len(session.Leases) != 2 {
			return fmt.Errorf("the service has %v: %w", session, err)
		}
		for _, l := range session.Leases {
			if token := g.Lease(l.Lock).Token(); int64(token) != l.Token {
				return fmt.Errorf("the job has token %d, but the service has %v", token, l)
			}
		}
		time.Sleep(5 * time.Second)
		return nil
	}
}
