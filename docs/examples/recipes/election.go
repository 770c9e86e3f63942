// Package recipes contains files to copy into your program. See docs/guides/go.md.
package recipes

import (
	"context"
	"errors"

	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
)

// Campaign waits until this process is the leader, calls lead, and resigns when lead returns.
// The context passed to lead is canceled when ctx is done or the leadership is lost.
// Call Campaign again, after a pause, to remain a candidate. A leader that dies is replaced after
// its session's TTL.
//
// Fence the leader's writes with the token that lead receives. A frozen leader can resume and still
// act as the leader. So can one that is cut off and needs over 250 ms to stop, whatever its TTL.
func Campaign(ctx context.Context, c *client.Client, lock, address string,
	lead func(context.Context, client.Token) error,
) error {
	candidate := client.Job{
		Name:        "candidate",
		Locks:       []client.Claim{client.Lock(lock)},
		Metadata:    map[string]string{"address": address, "lkactor.standby": "true"},
		WaitContext: ctx, // a candidate that withdraws has not failed
	}
	_, err := c.Run(ctx, candidate, func(term context.Context, g *client.Group) error {
		err := lead(term, g.Lease(lock).Token())
		if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
			return nil // neither has a leader that resigns
		}
		return err
	})
	return err
}

// ErrNoLeader means that no candidate holds the lock.
var ErrNoLeader = errors.New("no leader")

// Leader returns the address of the current leader, or ErrNoLeader.
// Followers need only the viewer role, and call it again when a request to the leader fails.
func Leader(ctx context.Context, c *client.Client, lock string) (string, error) {
	state, err := admin.New(c).GetLock(ctx, lock)
	if err != nil {
		return "", err
	}
	if len(state.Holders) == 0 {
		return "", ErrNoLeader
	}
	return state.Holders[0].Session.Metadata["address"], nil
}
