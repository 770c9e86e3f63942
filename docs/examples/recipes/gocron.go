package recipes

import (
	"context"
	"errors"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/leasekeeper/lkactor/actors/client"
)

// connectTimeout limits how long a tick waits for the lock service, so that ticks do not pile up
// during an outage.
const connectTimeout = 10 * time.Second

// OncePerPeriod returns a task that calls work under the lock, unless work is running or has
// already succeeded in the current period, on any scheduler.
func OncePerPeriod(c *client.Client, lock string, period time.Duration,
	work func(context.Context, client.Token) error,
) gocron.Task {
	return gocron.NewTask(func(ctx context.Context) error {
		// gocron does not tell a task when it was due, so the clock has to name the period.
		start := time.Now().UTC().Truncate(period).Format(time.RFC3339)
		job := client.Job{
			Name:  lock,
			Locks: []client.Claim{client.Lock(lock, client.Once(start), client.NoWait())},
			Wait:  connectTimeout,
		}
		result, err := c.Run(ctx, job, func(ctx context.Context, g *client.Group) error {
			return work(ctx, g.Lease(lock).Token())
		})
		if !result.Started && errors.Is(err, client.ErrLocked) {
			return nil // another run is in progress
		}
		return err
	})
}
