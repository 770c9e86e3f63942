//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/bench/internal/harness"
)

// This file tests the option once across an outage. A job that succeeds records its value with the
// service, and other jobs with that value must then be skipped.

const (
	// longOutage outlasts a lease on its client's clock, but not the attempts to record a value.
	longOutage = harness.DefaultTTL + 2*time.Second
	// valuesPerClient makes it unlikely that a client passes by luck, if its requests to record a
	// value and to release the lock race.
	valuesPerClient = 6
)

// A onceValue is a piece of work for which two jobs compete.
type onceValue struct {
	client, lock string
	runs         atomic.Int32
	errs         [2]error // of the jobs, once they have ended
}

// killAllWhileRecording lets jobs with once succeed while the cluster is down, and restarts it when
// their clients have counted the leases as expired. The service has not, because its clock stops
// with it (E5). So each value must be recorded before the job that waits for it is granted (N14).
func (t *testbed) killAllWhileRecording(ctx context.Context, m *harness.Member) error {
	c, err := client.Dial(ctx, client.Config{Endpoints: t.Endpoints(0)})
	if err != nil {
		return err
	}
	defer c.Close()
	runners, err := t.jobRunners(c)
	if err != nil {
		return err
	}

	var jobs sync.WaitGroup
	defer jobs.Wait()
	ctx, cancel := context.WithTimeout(ctx, longOutage+3*harness.Timeout)
	defer cancel()
	working, finishWork := context.WithCancel(ctx)
	defer finishWork()
	var values []*onceValue
	for name, run := range runners {
		for range valuesPerClient {
			v := &onceValue{client: name, lock: fmt.Sprint("once/", t.history.count("once: values"))}
			values = append(values, v)
			for i := range v.errs {
				jobs.Go(func() {
					v.errs[i] = run(ctx, v.lock, "v", func() {
						v.runs.Add(1)
						<-working.Done()
					})
				})
			}
		}
	}
	for _, v := range values {
		if err := v.awaitCompetition(ctx, c); err != nil {
			return err
		}
	}

	if err := t.killAll(ctx, m); err != nil {
		return err
	}
	finishWork()
	harness.Sleep(ctx, longOutage)
	if err := t.heal(ctx); err != nil {
		return err
	}
	jobs.Wait()
	return t.history.checkOnce(values)
}

// awaitCompetition waits until one job is working and the other is queued.
func (v *onceValue) awaitCompetition(ctx context.Context, c *client.Client) error {
	return harness.Retry(ctx, func(ctx context.Context) error {
		lock, err := admin.New(c).GetLock(ctx, v.lock)
		if err == nil && (v.runs.Load() == 0 || lock.WaiterCount == 0) {
			return fmt.Errorf("the jobs of the %s client do not compete for %s", v.client, v.lock)
		}
		return err
	})
}

// checkOnce records a violation for each value that ran twice although no job reported a failure.
// It returns an error if a client has reported a failure for every value, which proves nothing.
func (h *history) checkOnce(values []*onceValue) error {
	failures := make(map[string]int)
	for _, v := range values {
		err := errors.Join(v.errs[:]...)
		switch {
		case err != nil:
			h.count("once: values with a reported failure")
			failures[v.client]++
		case v.runs.Load() > 1:
			h.violate(errRepeated, "%s client, lock %s", v.client, v.lock)
		default:
			h.count("once: values recorded after an outage by " + v.client)
		}
		if failures[v.client] == valuesPerClient {
			return fmt.Errorf("the %s client has recorded no value: %w", v.client, err)
		}
	}
	return nil
}
