//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"slices"
	"strconv"

	"go.etcd.io/etcd/api/v3/version"

	"github.com/leasekeeper/lkactor/bench/internal/report"
)

// This file tests whether a fleet keeps its locks through a fault. The clients run in several
// processes, use the default TTL, and all have the same list of three members. Slow servers share
// one core with three busy loops, which leaves them about half of it, or a quarter in an overload.
// The clients have the other cores. A herd is five new jobs for every two holders, which arrive
// within a second and try to start for 30 s.
//
// A job has kept its lock if it was renewed at least 2 s after the kill, after the last new job
// started, or after 50 s of overload. The cluster has recovered from an overload if it renews
// leases and loses no job in the last 10 s of 67. Elections, refused sessions and connections count
// from the fault. The connections are all those that the machine accepted.
//
// The outcome depends on the machine. If its cores are too slow for the holders alone, lkactor too
// loses jobs in "overload" and "tls-failover".

// A fault is what happens to a fleet once all its jobs hold their locks.
type fault int

const (
	leaderKilled fault = iota
	herd               // many new jobs arrive at once
	overload           // the servers become slow, and every lost job restarts
)

// A scenario is a fleet of jobs that each hold a lock through a client of their own, and a fault.
type scenario struct {
	name   string
	jobs   int
	fault  fault
	slow   bool // whether the servers are slowed down once the fleet has started
	secure bool // whether the clients use TLS and an API key; only lkactor runs these
}

var scenarios = []scenario{
	{name: "herd", jobs: 600, fault: herd, slow: true},
	{name: "slow-failover", jobs: 1500, fault: leaderKilled, slow: true},
	{name: "slow-failover", jobs: 3000, fault: leaderKilled, slow: true},
	{name: "failover", jobs: 5000, fault: leaderKilled},
	{name: "tls-failover", jobs: 3000, fault: leaderKilled, secure: true},
	{name: "tls-failover", jobs: 5000, fault: leaderKilled, secure: true},
	{name: "overload", jobs: 2500, fault: overload, slow: true},
	{name: "overload", jobs: 6000, fault: overload, slow: true},
}

// newJobs returns the size of the herd.
func (sc scenario) newJobs() int {
	if sc.fault != herd {
		return 0
	}
	return sc.jobs * 5 / 2
}

// check returns an error if o, an outcome of lkactor, shows a lost lock, a new job that did not
// start, or an election that the herd caused.
func (sc scenario) check(o outcome) error {
	// These scenarios look for the load at which the machine is too slow, so losing locks in them
	// is a result to report and not a failure.
	probesLimit := sc.fault == overload || (sc.secure && sc.jobs >= 5000)
	switch {
	case probesLimit:
		return nil
	case o.kept < sc.jobs:
		return fmt.Errorf("%d jobs did not keep their locks", sc.jobs-o.kept)
	case o.newStarted < sc.newJobs():
		return fmt.Errorf("%d new jobs did not start", sc.newJobs()-o.newStarted)
	case o.newKept < o.newStarted:
		return fmt.Errorf("%d new jobs did not keep their locks", o.newStarted-o.newKept)
	case sc.fault == herd && o.elections > 0:
		return errors.New("the herd caused an election")
	}
	return nil
}

// fleet runs the scenarios that the command line names, or all of them.
func fleet(ctx context.Context, binaries pair[string]) (*report.Result, error) {
	chosen, err := chooseScenarios(flag.Args()[1:])
	if err != nil {
		return nil, err
	}
	r := &report.Result{
		Name:  "fleet",
		Setup: fmt.Sprintf("A range spans the runs. The version of etcd is %s.", version.Version),
		Columns: []string{
			"Scenario", "Jobs", "Service", "Runs", "Kept", "Kept %", "New jobs started", "Slowest start s",
			"Elections", "Refusals", "Connections per job", "Recovered", "Holders at the end",
		},
		KeyColumns: 3,
	}
	var errs []error
	for _, sc := range chosen {
		var outcomes pair[[]outcome]
		for round := range cmp.Or(int(*rounds), 3) {
			for _, i := range turns(round) {
				skipped := (*only != "" && *only != names[i]) || (sc.secure && i != lkactor)
				if skipped || ctx.Err() != nil {
					continue
				}
				label := fmt.Sprintf("%s, %d jobs, %s", sc.name, sc.jobs, names[i])
				o, err := sc.run(ctx, binaries, i)
				if err == nil {
					log.Printf("%s: %s", label, sc.describe(o))
					outcomes[i] = append(outcomes[i], o)
				}
				if err == nil && i == lkactor {
					err = sc.check(o)
				}
				if err != nil {
					log.Printf("%s: %v", label, err)
					errs = append(errs, fmt.Errorf("%s: %w", label, err))
				}
			}
		}
		for i, runs := range outcomes {
			if len(runs) > 0 {
				r.Add(sc.row(i, runs)...)
			}
		}
	}
	if len(r.Rows) == 0 {
		return nil, errors.Join(errs...)
	}
	return r, errors.Join(errs...)
}

func chooseScenarios(wanted []string) (chosen []scenario, err error) {
	var known []string
	for _, sc := range scenarios {
		known = append(known, sc.name)
		if len(wanted) == 0 || slices.Contains(wanted, sc.name) {
			sc.jobs = cmp.Or(int(*fleetJobs), sc.jobs)
			chosen = append(chosen, sc)
		}
	}
	for _, name := range wanted {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("unknown scenario %q; want one of %v, after all flags", name, slices.Compact(known))
		}
	}
	return slices.Compact(chosen), nil // -jobs makes the sizes of a scenario equal
}

func (sc scenario) describe(o outcome) string {
	text := fmt.Sprintf("kept %d (%d before the fault), elections %d, refusals %d, connections per job %.2f",
		o.kept, o.heldBefore, o.elections, o.refusals, o.connections)
	switch sc.fault {
	case herd:
		text += fmt.Sprintf(", new jobs %d of %d, slowest start %.1f s", o.newStarted, sc.newJobs(), o.slowest.Seconds())
	case overload:
		text += fmt.Sprintf(", recovered %t with %d holders", o.recovered, o.heldAfter)
	}
	return text
}

// row summarizes the runs of one service.
func (sc scenario) row(service int, runs []outcome) []any {
	span := func(decimals int, value func(outcome) float64) string {
		var values []float64
		for _, o := range runs {
			values = append(values, value(o))
		}
		low := strconv.FormatFloat(slices.Min(values), 'f', decimals, 64)
		high := strconv.FormatFloat(slices.Max(values), 'f', decimals, 64)
		if low == high {
			return low
		}
		return low + "–" + high
	}

	var started, slowest, refusals, recovered, holders string
	if sc.fault == herd {
		started = fmt.Sprint(span(0, func(o outcome) float64 { return float64(o.newStarted) }), " of ", sc.newJobs())
		slowest = span(1, func(o outcome) float64 { return o.slowest.Seconds() })
	}
	if service == lkactor {
		refusals = span(0, func(o outcome) float64 { return float64(o.refusals) })
	}
	if sc.fault == overload {
		good := slices.DeleteFunc(slices.Clone(runs), func(o outcome) bool { return !o.recovered })
		recovered = fmt.Sprint(len(good), " of ", len(runs))
		holders = span(0, func(o outcome) float64 { return float64(o.heldAfter) })
	}
	return []any{
		sc.name, sc.jobs, names[service], len(runs),
		span(0, func(o outcome) float64 { return float64(o.kept) }),
		span(0, func(o outcome) float64 { return float64(100 * o.kept / sc.jobs) }), // rounded down
		started, slowest,
		span(0, func(o outcome) float64 { return float64(o.elections) }),
		refusals,
		span(1, func(o outcome) float64 { return o.connections }),
		recovered, holders,
	}
}
