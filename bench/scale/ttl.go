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

// jobsPerTTL is the number of jobs of each kind in a trial. Each lists a different member first.
const jobsPerTTL = 3

var ttlSeconds = [...]int{1, 2, 3, 4, 5, 6, 8, 10, 12, 15}

// A failure is a signal to the leader (offset 0) or a follower (offset 1).
type failure struct {
	name   string
	signal syscall.Signal
	offset int
}

var failures = [...]failure{
	{"Leader killed", syscall.SIGKILL, 0},
	{"Leader frozen", syscall.SIGSTOP, 0},
	{"Follower killed", syscall.SIGKILL, 1},
	{"Follower frozen", syscall.SIGSTOP, 1},
}

// losses counts the lost jobs for each element of ttlSeconds.
type losses [len(ttlSeconds)]struct{ goJobs, runJobs int }

// shortestTTL counts the jobs that each failure costs. A round tries all failures at once, on
// separate clusters.
func shortestTTL(ctx context.Context, binary string, rounds int) (*report.Result, error) {
	var lost [len(failures)]losses
	for round := range rounds {
		log.Printf("round %d of %d", round+1, rounds)
		if err := forEach(len(failures), func(i int) error { return trial(ctx, binary, failures[i], &lost[i]) }); err != nil {
			return nil, err
		}
	}
	r := &report.Result{Name: "ttl", Columns: []string{"TTL"}}
	for _, f := range failures {
		r.Columns = append(r.Columns, f.name)
	}
	var safeGo, safeRun int // the indexes in ttlSeconds from which no job was lost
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
	if max(safeGo, safeRun) == len(ttlSeconds) {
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
	const n = len(ttlSeconds) * jobsPerTTL
	var goJobs, runJobs [n]harness.Job
	// A shared client would let the jobs with short TTLs detect the failure for the others.
	var clients [n]*client.Client
	defer forEach(n, func(i int) error {
		if runJobs[i] != nil {
			runJobs[i].Finish()
		}
		if clients[i] != nil {
			_ = clients[i].Close()
		}
		return nil
	})
	err = forEach(n, func(i int) (err error) {
		// The failure must hit the jobs at different points of their keepalive interval.
		harness.Sleep(ctx, rand.N(harness.DefaultTTL/3))
		endpoints, ttl := cluster.Endpoints(i), time.Duration(ttlSeconds[i/jobsPerTTL])*time.Second
		if clients[i], err = client.Dial(ctx, client.Config{Endpoints: endpoints}); err != nil {
			return err
		}
		// On a busy machine, a short session can expire before its first acquire.
		err = harness.Retry(ctx, func(context.Context) (err error) {
			goJobs[i], err = harness.GoJobs(clients[i])(ctx, fmt.Sprint("go/", i), ttl)
			return err
		})
		if err != nil {
			return err
		}
		runJobs[i], err = harness.RunJobs(binary, endpoints)(ctx, fmt.Sprint("run/", i), ttl)
		return err
	})
	if err != nil {
		return err
	}
	leader, err := cluster.Healthy(ctx)
	if err != nil {
		return err
	}
	if early := countLost(slices.Concat(goJobs[:], runJobs[:])); early > 0 {
		log.Printf("warning: %d jobs were lost before the failure; is the machine busy?", early)
	}
	cluster.Members[(leader+f.offset)%len(cluster.Members)].Signal(f.signal)
	harness.Sleep(ctx, observation)
	for i := range lost {
		lost[i].goJobs += countLost(goJobs[i*jobsPerTTL:][:jobsPerTTL])
		lost[i].runJobs += countLost(runJobs[i*jobsPerTTL:][:jobsPerTTL])
	}
	return ctx.Err()
}
