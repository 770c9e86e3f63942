// Package recipes contains the Go code of docs/guides/go-recipes.md. Copy it into your program.
package recipes

import (
	"context"
	"errors"

	"github.com/leasekeeper/lkactor/actors/client"
)

// Campaign waits until this process is the leader, calls lead, and resigns when lead returns.
// The context passed to lead is canceled when ctx is done or the leadership is lost.
func Campaign(ctx context.Context, c *client.Client, lock, address string,
	lead func(context.Context, client.Token) error,
) error {
	session, err := c.NewSession(ctx, "candidate", client.Metadata(map[string]string{"address": address}))
	if err != nil {
		return err
	}
	defer session.Close()
	return session.Transact(ctx, func(ctx context.Context, locks *client.Group) error {
		lease, err := locks.Acquire(ctx, lock)
		if err != nil {
			return err
		}
		return lead(ctx, lease.Token())
	})
}

// ErrNoLeader means that no candidate holds the lock.
var ErrNoLeader = errors.New("no leader")

// Leader returns the address of the current leader, or ErrNoLeader.
func Leader(ctx context.Context, c *client.Client, lock string) (string, error) {
	state, err := c.GetLock(ctx, lock)
	if err != nil {
		return "", err
	}
	if len(state.Holders) == 0 {
		return "", ErrNoLeader
	}
	return state.Holders[0].Session.Metadata["address"], nil
}
