//go:build integration

package client_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// These tests give a slow service more waiters than it can serve, beside one running job. They run
// on the fake clock, so the results do not depend on the machine.

// wantBystanderSurvives lets n sessions wait for one lock, for 30 s. It checks that a job of the
// same user always has half of its TTL left, and returns the number of waiters that have failed.
func wantBystanderSurvives(t *testing.T, newClient func() *client.Client, n int, ttl time.Duration) int64 {
	acquire(t, open(t, newClient(), "holder"), "table")
	bystander := acquire(t, open(t, newClient(), "bystander"), "unrelated")

	ctx, cancel := context.WithCancel(t.Context())
	var waiters sync.WaitGroup
	var opened, failed atomic.Int64
	for range n {
		c := newClient()
		waiters.Go(func() {
			s, err := c.NewSession(ctx, "waiter", client.SessionTTL(ttl))
			if err == nil {
				opened.Add(1)
				_, _ = s.Acquire(ctx, "table")
			}
			if ctx.Err() == nil {
				failed.Add(1)
			}
		})
	}
	least := defaultTTL
	for range 300 {
		time.Sleep(100 * time.Millisecond)
		least = min(least, time.Until(bystander.Deadline()))
	}
	t.Logf("%d sessions were opened, and the bystander had at least %v left", opened.Load(), least)
	wantBetween(t, "least time left", least, defaultTTL/2, defaultTTL)
	cancel()
	waiters.Wait()
	return failed.Load()
}

// slowTransport passes on one request per interval, in order of arrival. It has no lanes, so only
// the client can protect the running job.
func slowTransport(next client.Transport, interval time.Duration) transportFunc {
	var mu sync.Mutex
	var free time.Time
	return func(ctx context.Context, req *pb.Request) (*pb.Response, error) {
		mu.Lock()
		wait := max(time.Until(free), 0) + interval
		free = time.Now().Add(wait)
		mu.Unlock()
		if !sleep(ctx, wait) {
			return nil, ctx.Err()
		}
		return next.RoundTrip(ctx, req)
	}
}

func TestWaitersOfOneClientCostNoLease(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds")
	}
	// With the longer TTL, the waiters send keepalives as well as polls.
	for _, ttl := range []time.Duration{defaultTTL, 20 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			engine := startEngineOn(t, systemtest.New(t), actors.Config{Inline: true})
			c := newClient(t, slowTransport(engine.Transport(), time.Millisecond))
			failed := wantBystanderSurvives(t, func() *client.Client { return c }, 20_000, ttl)
			wantEqual(t, "failed waiters", failed, 0)
			check(t, engine.Stop(t.Context())) // which is faster than closing the sessions
		})
	}
}

// A slowJournal takes a fixed time for each entry.
type slowJournal struct {
	delay   time.Duration
	replica *sequencer.Replica
}

func (j *slowJournal) Start(r *sequencer.Replica) error {
	j.replica = r
	r.Lead(sequencer.Term{Number: 1, Since: time.Now()})
	return nil
}

func (j *slowJournal) Append(p *pb.Proposal) error {
	time.Sleep(j.delay)
	return j.replica.Apply(sequencer.EntryID{Index: 1}, p)
}

func (j *slowJournal) Backend() sequencer.Journal   { return j }
func (*slowJournal) Forward([]*sequencer.Call) bool { return false }
func (*slowJournal) Stop()                          {}

// Separate clients cannot slow each other down, so some waiters lose their sessions, and only the
// service's lanes protect the running job.
func TestWaitersOfManyClientsCostNoLease(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds")
	}
	synctest.Test(t, func(t *testing.T) {
		journal := &slowJournal{delay: 500 * time.Millisecond}
		engine := startEngineOn(t, systemtest.New(t), actors.Config{Journal: journal, Inline: true})
		separate := func() *client.Client { return newClient(t, engine.Transport().RoundTrip) }
		wantBystanderSurvives(t, separate, 3000, defaultTTL)
		check(t, engine.Stop(t.Context()))
	})
}
