//go:build unix

package run

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/run/guard"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// An outage is a transport that fails all requests for a period.
type outage struct {
	engine     *actors.Engine
	start, end time.Time
	silent     bool // requests are lost instead of refused
}

func (o outage) RoundTrip(ctx context.Context, req *pb.Request) (*pb.Response, error) {
	if now := time.Now(); now.Before(o.start) || !now.Before(o.end) {
		return o.engine.RoundTrip(ctx, req)
	}
	if o.silent {
		<-ctx.Done()
	}
	return nil, errors.New("service is down")
}

// A job survives an outage of a quarter of its TTL, whenever that outage begins
// (docs/guides/shell.md).
func TestJobToleratesOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		system := cli.NewActorSystem()
		defer system.Shutdown()
		engine, err := actors.Start(system, actors.Config{})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = engine.Stop(t.Context()) }()

		var jobs sync.WaitGroup
		test := func(ttl, start, length time.Duration, silent, want bool) {
			name := fmt.Sprintf("TTL %v, outage of %v after %v, silent %t", ttl, length, start, silent)
			begins := time.Now().Add(start)
			c := client.New(outage{engine: engine, start: begins, end: begins.Add(length), silent: silent})
			jobs.Go(func() {
				defer c.Close()
				if got, err := jobSurvives(t.Context(), c, name, ttl); got != want || err != nil {
					t.Errorf("%s: survived = %t, %v; want %t", name, got, err, want)
				}
			})
		}
		for _, ttl := range []time.Duration{6 * time.Second, 15 * time.Second, time.Minute} {
			for _, silent := range []bool{false, true} {
				for start := ttl / 24; start <= ttl/2; start += ttl / 24 {
					test(ttl, start, ttl/4, silent, true)
				}
				test(ttl, ttl/3, ttl*2/3, silent, false)
			}
		}
		jobs.Wait()
	})
}

// jobSurvives acquires a lock as run does. It reports whether, for two TTLs, the lease always has
// enough time left for the guard to let the job run.
func jobSurvives(ctx context.Context, c *client.Client, lock string, ttl time.Duration) (bool, error) {
	r := lockFlags{locks: []string{lock}, name: "job", ttl: ttl, conn: cli.Connection{Timeout: time.Minute}}
	held, err := r.acquire(ctx, c, ttl, io.Discard)
	if err != nil {
		return false, err
	}
	l := held.group.Leases()[0]
	for end := time.Now().Add(2 * ttl); time.Now().Before(end); {
		extended := l.Extended()
		untilSIGTERM := time.Until(l.Deadline()) - guard.StopTime(ttl)
		select {
		case <-extended:
		case <-time.After(untilSIGTERM):
			return false, nil
		}
	}
	return true, nil
}

func TestRevocationMovesTheGuardsDeadlineUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		system := cli.NewActorSystem()
		defer system.Shutdown()
		engine, err := actors.Start(system, actors.Config{})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = engine.Stop(t.Context()) }()
		c := engine.Client()
		defer c.Close()

		f := lockFlags{locks: []string{"L"}, name: "job", ttl: time.Hour, conn: cli.Connection{Timeout: time.Minute}}
		held, err := f.acquire(t.Context(), c, f.ttl, io.Discard)
		if err != nil {
			t.Fatal(err)
		}

		mustStop := func() bool { return held.guardDeadline()-guard.StopTime(f.ttl) <= guard.Now() }
		if mustStop() {
			t.Error("the guard would stop a job with a new lease")
		}
		if _, err := c.Revoke(t.Context(), "L", 1, false); err != nil {
			t.Fatal(err)
		}
		<-held.group.Context().Done()
		if !mustStop() {
			t.Error("the guard would not stop the job after a revocation")
		}
	})
}
