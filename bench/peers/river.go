//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/prometheus/procfs"

	"github.com/leasekeeper/lkactor/actors/testutil/sqltest"
	"github.com/leasekeeper/lkactor/bench/internal/report"
)

// This file compares a graph's runs and tasks with river's jobs, on the same PostgreSQL.

const (
	riverItems    = 2000
	latencyTrials = 20
)

// An expense is what some work has taken, in µs for each item.
type expense struct{ cpu, wall float64 }

// A meter measures the CPU time of this process and of a PostgreSQL server.
type meter struct{ postmaster int }

func newMeter(ctx context.Context, pool *pgxpool.Pool) (meter, error) {
	var pid int
	if err := pool.QueryRow(ctx, "SELECT pg_backend_pid()").Scan(&pid); err != nil {
		return meter{}, err
	}
	backend, err := procfs.NewProc(pid)
	if err != nil {
		return meter{}, err
	}
	stat, err := backend.Stat()
	return meter{stat.PPID}, err
}

func (m meter) cpu() (time.Duration, error) {
	var own syscall.Rusage
	usageErr := syscall.Getrusage(syscall.RUSAGE_SELF, &own)
	total := time.Duration(own.Utime.Nano() + own.Stime.Nano())
	all, err := procfs.AllProcs()
	for _, p := range all {
		if stat, err := p.Stat(); err == nil && (stat.PID == m.postmaster || stat.PPID == m.postmaster) {
			ticks := int(stat.UTime+stat.STime) + stat.CUTime + stat.CSTime
			total += time.Duration(ticks) * 10 * time.Millisecond
		}
	}
	return total, errors.Join(usageErr, err)
}

func (m meter) measure(items int, work func() error) (expense, error) {
	before, beforeErr := m.cpu()
	began := time.Now()
	err := work()
	wall := time.Since(began)
	after, afterErr := m.cpu()
	each := func(d time.Duration) float64 { return float64(d.Microseconds()) / float64(items) }
	return expense{each(after - before), each(wall)}, errors.Join(beforeErr, err, afterErr)
}

// latency returns the median time of single items that arrive at an idle service, until their
// commit.
func latency(one func() error, committedAt func() time.Time) (expense, error) {
	var micros []float64
	for i := range latencyTrials {
		time.Sleep(time.Duration(20+200*i/latencyTrials) * time.Millisecond) // out of step with any poll
		began := time.Now()
		if err := one(); err != nil {
			return expense{}, err
		}
		micros = append(micros, float64(committedAt().Sub(began).Microseconds()))
	}
	return expense{wall: report.Percentile(micros, 50)}, nil
}

func compareWithRiver(ctx context.Context, _ pair[string]) (_ *report.Result, err error) {
	if err := os.Chmod(os.TempDir(), 0o711); err != nil { // the harness's own; the server does not run as root
		return nil, err
	}
	server, err := sqltest.Postgres()
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, server.Stop()) }()
	theirs, err := startRiver(ctx, sqltest.PostgresDSN(server.Addr))
	if err != nil {
		return nil, err
	}
	defer theirs.close()
	single, wide := shape{1, 0}, shape{riverItems, 0}
	small, large := shape{riverItems / 10, riverItems / 10}, shape{riverItems, riverItems}
	ours, err := startGraphs(ctx, sqltest.PostgresDSN(server.Addr), single, wide, small, large)
	if err != nil {
		return nil, err
	}
	defer ours.close()
	m, err := newMeter(ctx, theirs.pool)
	if err != nil {
		return nil, err
	}

	batch := func(items int, work func() error) func() (expense, error) {
		return func() (expense, error) { return m.measure(items, work) }
	}
	committedAt := func() time.Time { return *ours.committedAt.Load() }
	steps := []struct {
		name    string
		measure func() (expense, error)
	}{
		{"jobs", batch(riverItems, func() error { return theirs.perform(ctx, riverItems) })},
		{"runs", batch(riverItems, func() error { return ours.perform(ctx, riverItems, single) })},
		{"tasks", batch(riverItems, func() error { return ours.perform(ctx, 1, wide) })},
		{"one job", func() (expense, error) { return latency(func() error { return theirs.perform(ctx, 1) }, time.Now) }},
		{"one run", func() (expense, error) {
			return latency(func() error { return ours.perform(ctx, 1, single) }, committedAt)
		}},
		{"one run from elsewhere", func() (expense, error) {
			return latency(func() error { return ours.performFromElsewhere(ctx, single) }, committedAt)
		}},
		{"small join", batch(1, func() error { return ours.perform(ctx, 1, small) })},
		{"large join", batch(1, func() error { return ours.perform(ctx, 1, large) })},
	}
	n := cmp.Or(int(*rounds), 5)
	cpu, wall := map[string][]float64{}, map[string][]float64{}
	for round := range n + 1 {
		for _, step := range steps {
			c, err := step.measure()
			if err != nil {
				return nil, fmt.Errorf("%s: %w", step.name, err)
			}
			log.Printf("%s: %+v", step.name, c)
			if round > 0 { // the first opens the connections
				cpu[step.name], wall[step.name] = append(cpu[step.name], c.cpu), append(wall[step.name], c.wall)
			}
		}
	}

	r := &report.Result{
		Name:    "river",
		Setup:   fmt.Sprintf("Medians of %d rounds, with %d workers.", n, queueWorkers),
		Columns: []string{"Measurement", "lkactor, ms", "Baseline, ms", "Ratio"},
	}
	add := func(label string, samples map[string][]float64, ours, baseline string) {
		a, b := report.Percentile(samples[ours], 50), report.Percentile(samples[baseline], 50)
		// The median of each round's ratio would be steadier, but it can contradict the two columns
		// beside it, because the three medians may come from different rounds.
		r.Add(label, a/1000, b/1000, a/b)
	}
	add("CPU of a run of one task", cpu, "runs", "jobs")
	add("Elapsed time for each such run", wall, "runs", "jobs")
	add("CPU of a task in a run of 2,000", cpu, "tasks", "jobs")
	add("Elapsed time for each such task", wall, "tasks", "jobs")
	add("From `Submit` in the serving process to the commit", wall, "one run", "one job")
	add("The same from another process, which the next poll finds", wall, "one run from elsewhere", "one job")
	add("CPU for 2,000 tasks on each side of a join, against 200", cpu, "large join", "small join")
	return r, nil
}
