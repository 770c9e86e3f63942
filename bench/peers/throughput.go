//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/version"
	"golang.org/x/sync/errgroup"

	"github.com/leasekeeper/lkactor/bench/internal/harness"
	"github.com/leasekeeper/lkactor/bench/internal/report"
)

// This file compares how many cycles of acquiring and releasing a lock lkactor and etcd complete
// per second.

// A load is a number of clients that use the leader as fast as they can.
//
// By default the clients share one conn, and each client acquires and releases its own lock. With
// wholeJobs, each client has its own conn, and a cycle opens a session, acquires a new lock and
// closes the session. With locks, each client has its own conn, and they are spread over that many
// locks. With syncDelay, every sync of every server takes that much longer.
type load struct {
	name      string
	servers   int
	clients   int
	wholeJobs bool
	locks     int
	syncDelay time.Duration
}

// slowSync is typical of a hard disk or a busy network volume.
const slowSync = 10 * time.Millisecond

// The names use the documents' terms, in which a client is a "job" and a conn is a "client".
var loads = []load{
	{name: "1 server, 1 job", servers: 1, clients: 1},
	{name: "1 server, 64 jobs, 1 client", servers: 1, clients: 64},
	{name: "1 server, 64 jobs, 64 clients", servers: 1, clients: 64, locks: 64},
	{name: "1 server, 256 jobs, 1 client", servers: 1, clients: 256},
	{name: "1 server, whole jobs", servers: 1, clients: 64, wholeJobs: true},
	{name: "1 server, 1 lock", servers: 1, clients: 64, locks: 1},
	{name: "1 server, 8 locks", servers: 1, clients: 64, locks: 8},
	{name: "3 servers, 1 job", servers: 3, clients: 1},
	{name: "3 servers, 64 jobs, 1 client", servers: 3, clients: 64},
	{name: "3 servers, 64 jobs, 64 clients", servers: 3, clients: 64, locks: 64},
	{name: "3 servers, 256 jobs, 1 client", servers: 3, clients: 256},
	{name: "3 servers, whole jobs", servers: 3, clients: 64, wholeJobs: true},
	{name: "3 servers, 1 lock", servers: 3, clients: 64, locks: 1},
	{name: "3 servers, 8 locks", servers: 3, clients: 64, locks: 8},
	{name: "3 slow disks, 1 job", servers: 3, clients: 1, syncDelay: slowSync},
	{name: "3 slow disks, 64 jobs, 1 client", servers: 3, clients: 64, syncDelay: slowSync},
}

// A sample collects the rounds of one service under one load.
type sample struct {
	rates     []float64 // cycles per second, by round
	latencies []float64 // milliseconds, by cycle
	elections int       // the number of rounds with an election
}

func throughput(ctx context.Context, binaries pair[string]) (*report.Result, error) {
	r := &report.Result{
		Name:    "throughput",
		Columns: []string{"Load", "lkactor", "etcd", "Ratio", "Range", "lkactor p99 ms", "etcd p99 ms"},
		Chart:   &report.Chart{Title: "Cycles per second (more is better)", Columns: []int{1, 2}},
	}
	n := cmp.Or(int(*rounds), 5)
	var elections pair[int]
	for _, l := range loads {
		if !selected.MatchString(l.name) {
			continue
		}
		samples, err := l.compare(ctx, binaries, n)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", l.name, err)
		}
		ours := samples[lkactor]
		theirs := samples[etcd]
		ratios := make([]float64, n)
		for i := range ratios {
			ratios[i] = ours.rates[i] / theirs.rates[i]
		}
		log.Printf("%s: ratios %.2f", l.name, ratios)

		r.Add(l.name,
			report.Percentile(ours.rates, 50),
			report.Percentile(theirs.rates, 50),
			report.Percentile(ratios, 50),
			fmt.Sprintf("%.2f–%.2f", slices.Min(ratios), slices.Max(ratios)),
			report.Percentile(ours.latencies, 99),
			report.Percentile(theirs.latencies, 99))
		elections[lkactor] += ours.elections
		elections[etcd] += theirs.elections
	}
	r.Setup = fmt.Sprintf("Medians of %d rounds of %v against etcd %s. Rounds with an election: lkactor %d, etcd %d.",
		n, *duration, version.Version, elections[lkactor], elections[etcd])
	return r, nil
}

// compare measures fresh clusters of both services.
func (l load) compare(ctx context.Context, binaries pair[string], rounds int) (samples pair[sample], err error) {
	services, err := newServices(binaries, l.servers)
	if err != nil {
		return samples, err
	}
	for _, s := range services {
		defer s.Close()
	}
	if l.syncDelay > 0 {
		for i, s := range services {
			disk, err := startOnSlowDisk(s.processes(), l.syncDelay)
			if err != nil {
				return samples, err
			}
			defer disk.close()
			defer log.Printf("%s: %s had %v", l.name, names[i], disk)
		}
	}

	var warmUp errgroup.Group
	for _, s := range services {
		warmUp.Go(func() error { return l.measure(ctx, s, "warm", *duration/3, new(sample)) })
	}
	if err := warmUp.Wait(); err != nil {
		return samples, err
	}
	for round := range rounds {
		for _, i := range turns(round) {
			if err := l.measure(ctx, services[i], fmt.Sprint(round), *duration, &samples[i]); err != nil {
				return samples, err
			}
		}
	}
	return samples, nil
}

// measure adds one round to result. Each round needs its own prefix for lock names, because etcd
// would otherwise scan the deleted keys of earlier sessions.
func (l load) measure(ctx context.Context, s service, prefix string, length time.Duration, result *sample) error {
	ctx, cancel := context.WithTimeout(ctx, length+harness.Timeout)
	defer cancel()
	leader, err := s.start(ctx)
	if err != nil {
		return err
	}
	term, err := s.term(ctx)
	if err != nil {
		return err
	}

	conns := make([]conn, l.clients)
	sharesConn := !l.wholeJobs && l.locks == 0
	for i := range conns {
		if sharesConn && i > 0 {
			conns[i] = conns[0]
			continue
		}
		conns[i], err = s.dial(ctx, leader)
		if err != nil {
			return err
		}
		defer conns[i].Close()
	}

	sessions := make([]session, l.clients)
	if !l.wholeJobs {
		err := l.each(func(i int) (err error) {
			sessions[i], err = conns[i].open(ctx)
			return err
		})
		if err != nil {
			return err
		}
		defer func() {
			_ = l.each(func(i int) error { return sessions[i].Close() })
		}()
	}

	locks := cmp.Or(l.locks, l.clients)
	start := time.Now()
	latencies := make([][]float64, l.clients)
	err = l.each(func(i int) (err error) {
		lock := fmt.Sprint(prefix, "/", i%locks)
		for err == nil && time.Since(start) < length {
			began := time.Now()
			if l.wholeJobs {
				err = wholeJob(ctx, conns[i], fmt.Sprint(lock, "/", len(latencies[i])))
			} else {
				err = acquireAndRelease(ctx, sessions[i], lock)
			}
			latencies[i] = append(latencies[i], report.MillisSince(began))
		}
		return err
	})
	elapsed := time.Since(start)
	all := slices.Concat(latencies...)
	if err != nil {
		return err
	}

	// Acquiring and releasing each wait for a sync.
	if fastest := slices.Min(all); fastest < float64(2*l.syncDelay.Milliseconds()) {
		return fmt.Errorf("a cycle took %.1f ms, so it did not wait for two slow syncs", fastest)
	}

	result.rates = append(result.rates, float64(len(all))/elapsed.Seconds())
	result.latencies = append(result.latencies, all...)
	after, err := s.term(ctx)
	if after != term {
		result.elections++
	}
	return err
}

// each calls f concurrently for every client, and returns the first error.
func (l load) each(f func(client int) error) error {
	var g errgroup.Group
	for i := range l.clients {
		g.Go(func() error { return f(i) })
	}
	return g.Wait()
}

func wholeJob(ctx context.Context, c conn, lock string) error {
	s, err := c.open(ctx)
	if err != nil {
		return err
	}
	err = s.acquire(ctx, lock)
	return errors.Join(err, s.Close())
}

func acquireAndRelease(ctx context.Context, s session, lock string) error {
	if err := s.acquire(ctx, lock); err != nil {
		return err
	}
	return s.release(ctx)
}
