//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/bench/internal/harness"
	"github.com/leasekeeper/lkactor/bench/internal/report"
)

// This file finds the shortest session TTL with which jobs keep their locks when a member fails.

// jobsPerTTL is the number of jobs of each kind and TTL in a trial. Each chooses a member at
// random, so on average one of them uses the failing member.
const jobsPerTTL = 3

var ttlSeconds = [...]int{1, 2, 3, 4, 6, 8, 10, 15}

// A failure is a signal to the leader (offset 0) or a follower (offset 1).
type failure struct {
	name   string
	signal syscall.Signal
	offset int
}

// A killed follower is left out: clients notice it at once, and there is no election.
var failures = [...]failure{
	{"Leader killed", syscall.SIGKILL, 0},
	{"Leader frozen", syscall.SIGSTOP, 0},
	{"Follower frozen", syscall.SIGSTOP, 1},
}

// losses counts the lost jobs for each element of ttlSeconds.
type losses [len(ttlSeconds)]struct{ goJobs, runJobs int }

// shortestTTL counts the jobs lost in each failure. A round tries each failure on a new cluster.
func shortestTTL(ctx context.Context, binary string, rounds int) (*report.Result, error) {
	var lost [len(failures)]losses
	for round := range rounds {
		log.Printf("round %d of %d", round+1, rounds)
		for i, f := range failures {
			if err := trial(ctx, binary, f, &lost[i]); err != nil {
				return nil, err
			}
		}
	}

	r := &report.Result{Name: "ttl", Columns: []string{"TTL"}}
	for _, f := range failures {
		r.Columns = append(r.Columns, f.name)
	}
	var safeGo, safeRun int // the index in ttlSeconds of the shortest safe TTL
	for i, ttl := range ttlSeconds {
		row := []any{fmt.Sprint(ttl, " s")}
		for _, l := range lost {
			row = append(row, fmt.Sprint(l[i].goJobs, " / ", l[i].runJobs))
			if l[i].goJobs > 0 {
				safeGo = i + 1
			}
			if l[i].runJobs > 0 {
				safeRun = i + 1
			}
		}
		r.Add(row...)
	}
	r.Setup = fmt.Sprintf("Lost Go jobs / lost `run` jobs, out of %d each.", rounds*jobsPerTTL)
	if safeGo == len(ttlSeconds) || safeRun == len(ttlSeconds) {
		return r, errors.New("a job with the default TTL was lost")
	}
	r.Setup += fmt.Sprintf(" None was lost from %d s up for Go, or from %d s up for `run`.",
		ttlSeconds[safeGo], ttlSeconds[safeRun])
	return r, nil
}

// trial applies f to a new cluster with jobs of every TTL, and adds the outcome to lost.
func trial(ctx context.Context, binary string, f failure, lost *losses) error {
	ctx, cancel := context.WithTimeout(ctx, 2*harness.Timeout)
	defer cancel()
	cluster, err := harness.NewCluster(binary, 3)
	if err != nil {
		return err
	}
	defer cluster.Close()
	if _, err := cluster.Start(ctx); err != nil {
		return err
	}

	endpoints := cluster.Endpoints(0)
	const n = len(ttlSeconds) * jobsPerTTL
	var goJobs, runJobs [n]harness.Job
	// Each Go job has its own client. With a shared client, the jobs with short TTLs would detect
	// the failure early on behalf of the others.
	var clients [n]*client.Client
	defer func() {
		_ = forEach(n, func(i int) error {
			if runJobs[i] != nil {
				runJobs[i].Finish()
			}
			if clients[i] != nil {
				_ = clients[i].Close()
			}
			return nil
		})
	}()
	for i := range clients {
		clients[i], err = client.Dial(ctx, client.Config{Endpoints: endpoints})
		if err != nil {
			return err
		}
	}

	// The failure must hit the jobs at different points of their keepalive interval, so they start
	// in random order over the longest interval.
	tick := time.Tick(harness.DefaultTTL / 3 / time.Duration(n))
	for _, i := range rand.Perm(n) {
		<-tick
		ttl := time.Duration(ttlSeconds[i/jobsPerTTL]) * time.Second
		startGo := harness.GoJobs(clients[i])
		goJobs[i], err = startShort(ctx, startGo, fmt.Sprint("go/", i), ttl)
		if err != nil {
			return err
		}
		startRun := harness.RunJobs(binary, endpoints)
		runJobs[i], err = startShort(ctx, startRun, fmt.Sprint("run/", i), ttl)
		if err != nil {
			return err
		}
	}

	leader, err := cluster.Healthy(ctx)
	if err != nil {
		return err
	}
	if early := countLost(slices.Concat(goJobs[:], runJobs[:])); early > 0 {
		log.Printf("warning: %d jobs were lost before the failure; is the machine busy?", early)
	}
	failing := cluster.Members[(leader+f.offset)%len(cluster.Members)]
	failing.Signal(f.signal)
	harness.Sleep(ctx, observation)

	for i := range lost {
		first := i * jobsPerTTL
		end := first + jobsPerTTL
		lost[i].goJobs += countLost(goJobs[first:end])
		lost[i].runJobs += countLost(runJobs[first:end])
	}
	return ctx.Err()
}

// startShort calls start until it succeeds, because a short lease can expire before its job begins.
func startShort(ctx context.Context, start harness.Starter, lock string, ttl time.Duration) (harness.Job, error) {
	var job harness.Job
	err := harness.Retry(ctx, func(context.Context) (err error) {
		job, err = start(ctx, lock, ttl)
		return err
	})
	return job, err
}
