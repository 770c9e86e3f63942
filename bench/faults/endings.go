//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/bench/internal/harness"
	"github.com/leasekeeper/lkactor/lockactor/record"
)

// This file tests that a job reports success if and only if it has held its lock to the end, even
// if a member fails while the job is ending.

// endingsPerClient covers each combination of a loss and once twice.
const endingsPerClient = 8

// An ending is a job that finishes its work as a member fails.
type ending struct {
	client, lock, once string
	doomed             bool  // its session is ended by force just before that
	err                error // once it has ended
}

// killWhileEnding lets jobs finish around the moment at which it kills m. A forced end stands for a
// paused machine: the job's clock shows nothing, and its next keepalive is usually too late.
func (t *testbed) killWhileEnding(ctx context.Context, m *harness.Member) error {
	c, err := client.Dial(ctx, client.Config{Endpoints: t.Endpoints(0)})
	if err != nil {
		return err
	}
	defer c.Close()
	runners, err := t.jobRunners(c)
	if err != nil {
		return err
	}

	var jobs, starting sync.WaitGroup
	defer jobs.Wait()
	ctx, cancel := context.WithTimeout(ctx, 3*harness.Timeout)
	defer cancel()
	working, finishWork := context.WithCancel(ctx)
	defer finishWork()
	const spread = 20 * time.Millisecond
	var endings []*ending
	for name, run := range runners {
		for i := range endingsPerClient {
			e := &ending{client: name, lock: fmt.Sprint("ending/", t.history.count("endings: jobs")), doomed: i%2 == 0}
			if i%4 < 2 {
				e.once = "v"
			}
			endings = append(endings, e)
			starting.Add(1)
			started := sync.OnceFunc(starting.Done)
			jobs.Go(func() {
				defer started()
				e.err = run(ctx, e.lock, e.once, func() {
					started()
					<-working.Done()
					time.Sleep(rand.N(spread))
				})
			})
		}
	}
	starting.Wait()
	for _, e := range endings {
		if err := e.endIfDoomed(ctx, admin.New(c)); err != nil {
			return err
		}
	}

	finishWork()
	time.Sleep(spread / 2)
	if err := t.kill(ctx, m); err != nil {
		return err
	}
	jobs.Wait()
	for _, e := range endings {
		_, recorded, err := c.Read(ctx, e.lock, record.OnceKey)
		if err != nil {
			return err
		}
		t.history.checkEnding(e, recorded)
	}
	return nil
}

func (e *ending) endIfDoomed(ctx context.Context, operator *admin.Client) error {
	if !e.doomed {
		return nil
	}
	lock, err := operator.GetLock(ctx, e.lock)
	if err != nil {
		return err
	}
	if len(lock.Holders) == 0 {
		return errors.New(e.lock + " is not held")
	}
	_, err = operator.RevokeSession(ctx, lock.Holders[0].Session.Id, true)
	return err
}

func (h *history) checkEnding(e *ending, recorded bool) {
	switch {
	case e.doomed && (e.err == nil || recorded):
		h.violate(errSilentLoss, "%s client, lock %s: the error is %v, and recorded is %t", e.client, e.lock, e.err, recorded)
	case e.doomed:
		h.count("endings: losses reported by " + e.client)
	case e.err != nil:
		h.recordLoss(e.client, e.lock, harness.DefaultTTL, e.err)
	default:
		h.count("endings: successes confirmed for " + e.client)
	}
}
