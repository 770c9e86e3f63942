//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"go.etcd.io/etcd/api/v3/version"
	"golang.org/x/sync/errgroup"

	"github.com/leasekeeper/lkactor/bench/internal/harness"
	"github.com/leasekeeper/lkactor/bench/internal/report"
)

// This file compares the CPU time and disk writes of lkactor and etcd while many jobs hold locks
// and send only keepalives, with the default TTL. CPU is the share of one core that all servers use
// together, and MB/s is what each of them writes to disk.

const (
	// idleRampUp spreads the jobs evenly over one keepalive interval. If they started at once,
	// their keepalives would come in waves, which are cheaper to batch than those of a real fleet.
	idleRampUp = harness.DefaultTTL / 3
	// idleWarmUp lets every job send its first keepalive before the measurement.
	idleWarmUp = harness.DefaultTTL / 3
	// idleWindow covers three rounds of keepalives.
	idleWindow = harness.DefaultTTL
	// concurrentStarts is the number of jobs that connect at the same time.
	concurrentStarts = 64
)

// An idleFleet is a number of jobs that only hold a lock. Each has its own connection, and they are
// spread evenly over the servers.
type idleFleet struct{ servers, jobs int }

var idleFleets = []idleFleet{{1, 1000}, {3, 1000}, {1, 5000}, {3, 5000}}

// A cost is what the servers use while a fleet is idle.
type cost struct {
	cpuPercent float64 // of one core, for all servers together
	diskMBps   float64 // per server
}

func idle(ctx context.Context, binaries pair[string]) (*report.Result, error) {
	r := &report.Result{
		Name:    "idle",
		Setup:   fmt.Sprintf("One period of %v for each service, against etcd %s.", idleWindow, version.Version),
		Columns: []string{"Load", "lkactor CPU %", "etcd CPU %", "Ratio", "lkactor MB/s", "etcd MB/s"},
	}
	for _, f := range idleFleets {
		name := fmt.Sprintf("%d servers, %d jobs", f.servers, f.jobs)
		if f.servers == 1 {
			name = fmt.Sprintf("1 server, %d jobs", f.jobs)
		}
		if !selected.MatchString(name) {
			continue
		}
		costs, err := f.compare(ctx, binaries)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		ours := costs[lkactor]
		theirs := costs[etcd]
		log.Printf("%s: %+v", name, costs)
		ratio := ours.cpuPercent / theirs.cpuPercent
		r.Add(name, ours.cpuPercent, theirs.cpuPercent, ratio, ours.diskMBps, theirs.diskMBps)
	}
	return r, nil
}

// compare measures fresh clusters of both services, one after the other.
func (f idleFleet) compare(ctx context.Context, binaries pair[string]) (costs pair[cost], err error) {
	services, err := newServices(binaries, f.servers)
	if err != nil {
		return costs, err
	}
	for i, s := range services {
		costs[i], err = f.measure(ctx, s)
		s.Close()
		if err != nil {
			return costs, err
		}
	}
	return costs, nil
}

func (f idleFleet) measure(ctx context.Context, s service) (cost, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*harness.Timeout)
	defer cancel()
	if _, err := s.start(ctx); err != nil {
		return cost{}, err
	}

	conns := make([]conn, f.jobs)
	sessions := make([]session, f.jobs)
	defer func() {
		_ = f.each(func(i int) error {
			if conns[i] == nil {
				return nil
			}
			return conns[i].Close()
		})
	}()

	began := time.Now()
	err := f.each(func(i int) error {
		delay := idleRampUp * time.Duration(i) / time.Duration(f.jobs)
		due := began.Add(delay)
		harness.Sleep(ctx, time.Until(due))
		c, err := s.dial(ctx, i%f.servers)
		if err != nil {
			return err
		}
		conns[i] = c
		sessions[i], err = c.open(ctx)
		if err != nil {
			return err
		}
		return sessions[i].acquire(ctx, fmt.Sprint("job/", i))
	})
	if err != nil {
		return cost{}, err
	}

	harness.Sleep(ctx, idleWarmUp)
	before, err := totalUsage(s)
	if err != nil {
		return cost{}, err
	}
	start := time.Now()
	harness.Sleep(ctx, idleWindow)
	after, err := totalUsage(s)
	if err != nil {
		return cost{}, err
	}
	seconds := time.Since(start).Seconds()

	for _, session := range sessions {
		if session.ended() {
			return cost{}, errors.New("a job lost its session")
		}
	}
	return cost{
		cpuPercent: 100 * (after.CPU - before.CPU).Seconds() / seconds,
		diskMBps:   float64(after.WrittenBytes-before.WrittenBytes) / 1e6 / seconds / float64(f.servers),
	}, nil
}

// each calls fn for every job, and returns the first error.
func (f idleFleet) each(fn func(job int) error) error {
	var g errgroup.Group
	g.SetLimit(concurrentStarts)
	for i := range f.jobs {
		g.Go(func() error { return fn(i) })
	}
	return g.Wait()
}

func totalUsage(s service) (total harness.Usage, err error) {
	for _, m := range s.processes() {
		u, err := m.Usage()
		if err != nil {
			return total, err
		}
		total.CPU += u.CPU
		total.WrittenBytes += u.WrittenBytes
	}
	return total, nil
}
