//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/bench/internal/harness"
	"github.com/leasekeeper/lkactor/bench/internal/report"
)

const (
	acquireInterval = 10 * time.Millisecond
	newJobInterval  = 250 * time.Millisecond
	victimSessions  = 100
	// holderTTL is far below the default TTL. With the default, a lease would outlast the attack
	// even if no keepalive succeeded.
	holderTTL = 3 * time.Second
)

// A victim is a well-behaved user. It acquires locks at a fixed rate, starts jobs on new
// connections, and has one Go job and one "lkactor run" job that span the attack.
type victim struct {
	config  client.Config
	client  *client.Client
	holders []harness.Job
	stopped chan struct{}
	wg      sync.WaitGroup

	mu        sync.Mutex
	latencies []float64 // in milliseconds
	lost      []error
}

func startVictim(ctx context.Context, binary string, endpoints []string) (_ *victim, err error) {
	keyFile := filepath.Join(os.TempDir(), "victim.key")
	if err := os.WriteFile(keyFile, []byte(victimKey), 0o600); err != nil {
		return nil, err
	}
	v := &victim{config: client.Config{Endpoints: endpoints, APIKey: victimKey}, stopped: make(chan struct{})}
	v.client, err = client.Dial(ctx, v.config)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			v.stop()
		}
	}()

	sessions := make([]*client.Session, victimSessions)
	for i := range sessions {
		sessions[i], err = v.client.NewSession(ctx, "victim")
		if err != nil {
			return nil, err
		}
	}

	starters := []harness.Starter{
		harness.GoJobs(v.client),
		harness.RunJobs(binary, endpoints, "--api-key-file", keyFile),
	}
	for i, start := range starters {
		job, err := start(ctx, fmt.Sprint("victim/held/", i), holderTTL)
		if err != nil {
			return nil, err
		}
		v.holders = append(v.holders, job)
	}

	v.every(acquireInterval, func(i int, due time.Time) error {
		lease, err := sessions[i%len(sessions)].Acquire(ctx, fmt.Sprint("victim/cycle/", i))
		v.mu.Lock()
		v.latencies = append(v.latencies, report.MillisSince(due))
		v.mu.Unlock()
		if err != nil {
			return err
		}
		return lease.Release(ctx)
	})
	v.every(newJobInterval, func(i int, _ time.Time) error {
		return v.newJob(ctx, fmt.Sprint("victim/job/", i))
	})
	return v, nil
}

// every calls f on a fixed schedule, without waiting for earlier calls, and passes the time at
// which each call was due. Measuring latency from that time avoids coordinated omission: a stall
// counts once for every request that it delays.
func (v *victim) every(interval time.Duration, f func(i int, due time.Time) error) {
	start := time.Now()
	v.wg.Go(func() {
		for i := 0; ; i++ {
			due := start.Add(time.Duration(i) * interval)
			v.wg.Go(func() {
				err := f(i, due)
				v.record(err)
			})
			next := due.Add(interval)
			select {
			case <-time.After(time.Until(next)):
			case <-v.stopped:
				return
			}
		}
	})
}

// newJob connects and writes a value under a lock. It gives up after holderTTL, so that it cannot
// succeed by outwaiting the attack.
func (v *victim) newJob(ctx context.Context, lock string) error {
	ctx, cancel := context.WithTimeout(ctx, holderTTL)
	defer cancel()
	c, err := client.Dial(ctx, v.config)
	if err != nil {
		return err
	}
	err = c.WithLock(ctx, lock, func(ctx context.Context, l *client.Lease) error {
		return c.Write(ctx, lock, "state", "done", l.Token())
	})
	return errors.Join(err, c.Close())
}

func (v *victim) record(err error) {
	if err != nil {
		v.mu.Lock()
		defer v.mu.Unlock()
		v.lost = append(v.lost, err)
	}
}

// stop waits for the pending requests and ends all jobs.
func (v *victim) stop() {
	close(v.stopped)
	v.wg.Wait()
	for _, job := range v.holders {
		v.record(job.Check())
		job.Finish()
	}
	_ = v.client.Close()
}
