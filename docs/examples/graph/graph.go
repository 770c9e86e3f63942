package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/leasekeeper/lkactor/actors/client"
)

type workFunc func(context.Context, *client.Lease) error

// start runs work under a lock, in the background, once the tasks in after have succeeded. It makes
// up to three attempts, and cancels each after 10 minutes. The task's Wait returns its error.
func start(ctx context.Context, c *client.Client, lock string, work workFunc, after ...*errgroup.Group) *errgroup.Group {
	task := new(errgroup.Group)
	task.Go(func() (err error) {
		for _, dependency := range after {
			err = cmp.Or(err, dependency.Wait())
		}
		if err != nil {
			return err
		}
		job := client.Job{Name: lock, Locks: []client.Claim{client.Lock(lock, client.ExpireAfter(10*time.Minute))}}
		for attempt := 1; ; attempt++ {
			result, err := c.Run(ctx, job, func(ctx context.Context, g *client.Group) error {
				return work(ctx, g.Lease(lock))
			})
			if err == nil {
				return nil
			}
			stopped := ctx.Err() != nil || errors.Is(err, client.ErrRevoked)
			if stopped || !result.Started || attempt == 3 {
				return fmt.Errorf("%s: %w", lock, err)
			}
			log.Printf("%s will be retried: %v", lock, err)
			time.Sleep(time.Duration(attempt) * time.Second)
		}
	})
	return task
}
