package main

import (
	"context"
	"errors"
	"log"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/leasekeeper/lkactor/actors/client"
)

// A task does its work under a lock, after its dependencies have succeeded.
type task struct {
	lock  string
	after []*task
	work  func(context.Context, *client.Lease) error

	once   sync.Once
	result errgroup.Group
}

// runAll runs the tasks and their dependencies concurrently, and returns the first error.
func runAll(ctx context.Context, c *client.Client, tasks ...*task) error {
	var group errgroup.Group
	for _, t := range tasks {
		group.Go(func() error {
			t.once.Do(func() { t.result.Go(func() error { return t.run(ctx, c) }) })
			return t.result.Wait()
		})
	}
	return group.Wait()
}

// run waits for the dependencies, and then makes up to three attempts of 10 minutes each.
func (t *task) run(ctx context.Context, c *client.Client) error {
	if err := runAll(ctx, c, t.after...); err != nil {
		return err
	}
	lock := client.Lock(t.lock, client.ExpireAfter(10*time.Minute))
	job := client.Job{Name: t.lock, Locks: []client.Claim{lock}}
	for attempt := 1; ; attempt++ {
		result, err := c.Run(ctx, job, func(ctx context.Context, g *client.Group) error {
			return t.work(ctx, g.Lease(t.lock))
		})
		if err == nil || !result.Started || attempt == 3 || errors.Is(err, client.ErrRevoked) {
			return err
		}
		log.Printf("%s will be retried: %v", t.lock, err)
		time.Sleep(time.Duration(attempt) * time.Second)
	}
}
