package recipes

import (
	"context"
	"errors"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/leasekeeper/lkactor/actors/client"
)

// lockTimeout limits an acquire. Otherwise a disconnected scheduler could get the lock after the
// minimum hold has ended, and run the same tick again.
const lockTimeout = 5 * time.Second

// A Locker lets one of several gocron schedulers run each tick. It is safe for concurrent use.
type Locker struct {
	Client  *client.Client
	MinHold time.Duration
}

// Lock implements gocron.Locker. It returns client.ErrLocked if another scheduler has the tick.
func (l Locker) Lock(ctx context.Context, job string) (gocron.Lock, error) {
	ctx, cancel := context.WithTimeout(ctx, lockTimeout)
	defer cancel()
	session, err := l.Client.NewSession(ctx, job)
	if err != nil {
		return nil, err
	}
	if _, err := session.Acquire(ctx, "cron/"+job, client.NoWait(), client.MinHold(l.MinHold)); err != nil {
		return nil, errors.Join(err, session.Close())
	}
	return sessionLock{session}, nil
}

type sessionLock struct{ *client.Session }

func (l sessionLock) Unlock(context.Context) error { return l.Close() }
