//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"math/rand/v2"
	"time"

	"go.etcd.io/etcd/api/v3/version"

	"github.com/leasekeeper/lkactor/bench/internal/harness"
	"github.com/leasekeeper/lkactor/bench/internal/report"
)

// The leader is killed after a random delay of one to two times settleTime, so that the kill is not
// synchronized with the members' timers.
const settleTime = 300 * time.Millisecond

// failover measures the time from kill -9 of the leader until the next grant. Both services
// have a default election timeout of 1 s, in ten ticks.
func failover(ctx context.Context, binaries pair[string]) (*report.Result, error) {
	services, err := newServices(binaries, 3)
	if err != nil {
		return nil, err
	}
	for _, s := range services {
		defer s.Close()
	}

	n := cmp.Or(int(*rounds), 15)
	var millis pair[[]float64]
	for round := range n {
		for _, i := range turns(round) {
			took, err := killLeader(ctx, services[i], fmt.Sprint("failover/", round))
			if err != nil {
				return nil, err
			}
			millis[i] = append(millis[i], took)
		}
		log.Printf("lkactor %.0f ms, etcd %.0f ms", millis[lkactor][round], millis[etcd][round])
	}

	r := &report.Result{Name: "failover", Columns: []string{"Time to the next grant", "lkactor ms", "etcd ms", "Ratio"}}
	add := func(name string, percentile int) {
		ours := report.Percentile(millis[lkactor], percentile)
		theirs := report.Percentile(millis[etcd], percentile)
		r.Add(name, ours, theirs, ours/theirs)
	}
	add("median", 50)
	add("slowest", 100)
	r.Setup = fmt.Sprintf("%d kills each, against etcd %s.", n, version.Version)
	return r, nil
}

// killLeader returns the milliseconds that one failover takes for a client that knows all members.
// The client decides which of them it uses.
func killLeader(ctx context.Context, s service, lock string) (float64, error) {
	ctx, cancel := context.WithTimeout(ctx, harness.Timeout)
	defer cancel()
	leader, err := s.start(ctx)
	if err != nil {
		return 0, err
	}
	c, err := s.dial(ctx, 0, 1, 2)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	session, err := c.open(ctx)
	if err != nil {
		return 0, err
	}
	defer session.Close()

	end := time.Now().Add(settleTime + rand.N(settleTime))
	for time.Now().Before(end) {
		if err := session.acquire(ctx, lock); err != nil {
			return 0, err
		}
		if err := session.release(ctx); err != nil {
			return 0, err
		}
	}

	start := time.Now()
	s.kill(leader)
	if err := session.acquireRetrying(ctx, lock); err != nil {
		return 0, err
	}
	took := report.MillisSince(start)
	_, err = s.start(ctx)
	return took, err
}
