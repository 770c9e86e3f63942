//go:build integration

package durable

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

var chaosDuration = flag.Duration("chaos", 0, "simulated time for which TestChaos injects faults (default 20m)")

// A chaos injects faults into a cluster while jobs use it, and records safety violations.
type chaos struct {
	*cluster
	rng  *rand.Rand
	done atomic.Bool

	mu       sync.Mutex // guards the following fields
	holders  map[string]*client.Lease
	tokens   map[string]lease.Token // the last one granted, by lock
	written  map[storeKey]int       // the last acknowledged value
	grants   int
	overlaps []string
}

type storeKey struct{ lock, key string }

func newChaos(t *testing.T) *chaos {
	c := &chaos{
		cluster: newStoppedCluster(t, "a", "b", "c"),
		rng:     rand.New(rand.NewPCG(1, 14)),
		holders: map[string]*client.Lease{},
		tokens:  map[string]lease.Token{},
		written: map[storeKey]int{},
	}
	c.options = Options{History: true, snapshotBytes: 100_000}
	c.timeout = 500 * time.Millisecond
	c.startAll()
	return c
}

func randomDuration(rng *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(rng.Int64N(int64(limit)))
}

// run runs the jobs until injectFaults returns.
func (c *chaos) run(injectFaults func()) {
	// A hang would otherwise advance the fake clock forever.
	watchdog := time.AfterFunc(2*time.Hour, func() { panic("the simulation is stuck") })
	defer watchdog.Stop()
	var jobs sync.WaitGroup
	defer jobs.Wait()
	defer c.done.Store(true)
	for i := range 12 {
		rng := rand.New(rand.NewPCG(uint64(i), 15))
		jobs.Go(func() { c.job(fmt.Sprint("job", i), rng) })
	}
	injectFaults()
}

// job acquires locks, writes under their tokens, and uses each lease up to its local deadline.
func (c *chaos) job(name string, rng *rand.Rand) {
	cl := client.New(c.cluster)
	defer cl.Close()
	var s *client.Session
	attempt := func(value int) (err error) {
		ctx, cancel := context.WithTimeout(context.Background(), 15*time.Second)
		defer cancel()
		if s == nil || s.Err() != nil {
			ttl := 500*time.Millisecond + randomDuration(rng, 8*time.Second)
			s, err = cl.NewSession(ctx, name, client.SessionTTL(ttl))
			if err != nil {
				return err
			}
		}

		var options []client.Option
		if rng.IntN(2) == 0 {
			ttl := 300*time.Millisecond + randomDuration(rng, 3*time.Second)
			options = append(options, client.TTL(ttl))
		}
		lock := fmt.Sprint("L", rng.IntN(4))
		l, err := s.Acquire(ctx, lock, options...)
		if err != nil {
			return err
		}
		c.recordGrant(l)
		err = cl.Write(ctx, l.Lock(), name, strconv.Itoa(value), l.Token())
		end := time.Now().Add(randomDuration(rng, 4*time.Second))
		for time.Now().Before(end) && isValid(l) {
			remaining := min(time.Until(end), time.Until(l.Deadline()))
			time.Sleep(remaining)
		}
		c.mu.Lock()
		if err == nil {
			c.written[storeKey{l.Lock(), name}] = value
		}
		if c.holders[l.Lock()] == l {
			delete(c.holders, l.Lock())
		}
		c.mu.Unlock()
		return l.Release(ctx)
	}
	for value := 1; !c.done.Load(); value++ {
		if err := attempt(value); err != nil {
			time.Sleep(randomDuration(rng, 200*time.Millisecond))
		}
	}
}

func isValid(l *client.Lease) bool { return time.Now().Before(l.Deadline()) }

func (c *chaos) recordGrant(l *client.Lease) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if other := c.holders[l.Lock()]; other != nil && isValid(other) {
		overlap := fmt.Sprintf("%s: token %d was granted %v before the deadline of token %d",
			l.Lock(), l.Token(), time.Until(other.Deadline()), other.Token())
		c.overlaps = append(c.overlaps, overlap)
	}
	if last := c.tokens[l.Lock()]; l.Token() <= last {
		c.t.Errorf("%s: token %d was granted after token %d", l.Lock(), l.Token(), last)
	}
	c.holders[l.Lock()] = l
	c.tokens[l.Lock()] = l.Token()
	c.grants++
}

func (c *chaos) pause(limit time.Duration) {
	time.Sleep(100*time.Millisecond + randomDuration(c.rng, limit))
}

// injectFault causes one random fault and repairs it. It returns the kind of fault.
func (c *chaos) injectFault() string {
	names := []string{"a", "b", "c"}
	name := names[c.rng.IntN(len(names))]
	m := c.members[name]
	faults := []string{
		"partition", "partition", "partition leader", "partition leader", "crash", "crash leader",
		"crash all", "transfer leader", "snapshot", "lose disk",
	}
	fault := faults[c.rng.IntN(len(faults))]
	action, onLeader := strings.CutSuffix(fault, " leader")

	if onLeader {
		m = c.leader()
	}
	switch action {
	case "partition":
		c.isolate(m, true)
		c.pause(4 * time.Second)
		c.isolate(m, false)
	case "crash":
		c.crash(m)
		c.pause(4 * time.Second)
		c.start(m.Member())
	case "crash all":
		for _, m := range c.members {
			c.crash(m)
		}
		c.pause(time.Second)
		c.startAll()
	case "transfer":
		_ = m.TransferLeader(c.t.Context(), "") // it may have just lost leadership
	case "snapshot":
		_ = m.snapshot(c.t.Context())
	case "lose disk":
		c.crash(m)
		must(c.t, os.RemoveAll(m.dir))
		c.pause(time.Second)
		m = c.start(m.Member())
		eventually(c.t, "the replacement", func() bool {
			leader := c.leader() // m itself, if an earlier attempt took effect despite its error
			ctx, cancel := context.WithTimeout(c.t.Context(), 10*time.Second)
			defer cancel()
			if leader == m {
				return true
			}
			return leader.ReplaceMember(ctx, m.Member(), address(m.Member())) == nil
		})
	}
	return fault
}

// Holders never overlap, tokens increase, and acknowledged writes survive. All members end with the
// same state, and replaying their histories reproduces it.
func TestChaos(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newChaos(t)
		faults := map[string]int{}
		c.leader()
		c.run(func() {
			duration := cmp.Or(*chaosDuration, sized(time.Minute, 20*time.Minute))
			end := time.Now().Add(duration)
			for time.Now().Before(end) {
				fault := c.injectFault()
				faults[fault]++
				c.pause(3 * time.Second)
			}
		})
		t.Logf("%d grants, faults: %v", c.grants, faults)
		equal(t, "overlaps", strings.Join(c.overlaps, "\n"), "")
		equal(t, "some write was acknowledged", len(c.written) > 0, true)

		time.Sleep(time.Minute)
		leader := c.leader()
		for k, want := range c.written {
			value := leader.do(&pb.ReadRequest{Lock: k.lock, Key: k.key}).GetRead().GetValue()
			if got, _ := strconv.Atoi(value); got < want {
				t.Errorf("%v = %q, but %d was acknowledged", k, value, want)
			}
		}
		leader.openSession() // starts a history file on a member that has just installed a snapshot
		c.converge()
		synctest.Wait()
		for name, m := range c.members {
			state, _ := replayHistory(t, m.dir, nil)
			equal(t, "history of "+name, canonicalState(t, state), canonical(m.records()))
		}
	})
}

// This is the control for TestChaos. Each new leader's clock jumps by 0.3 s, as it might if it
// followed the wall clock (E5), and the jobs must notice overlapping leases.
func TestChaosDetectsClockJump(t *testing.T) {
	t.Parallel()
	const jump = 300 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		c := newChaos(t)
		detected := func() bool {
			c.mu.Lock()
			defer c.mu.Unlock()
			return len(c.overlaps) > 0
		}
		c.run(func() {
			end := time.Now().Add(time.Hour)
			for time.Now().Before(end) && !detected() {
				leader := c.leader()
				c.isolate(leader, true)
				synctest.Wait()
				for _, m := range c.members {
					m.receipts.mu.Lock()
					m.fsm.received = m.fsm.received.Add(-jump)
					for i, r := range m.receipts.list {
						m.receipts.list[i].at = r.at.Add(-jump)
					}
					m.receipts.mu.Unlock()
				}
				c.pause(4 * time.Second)
				c.isolate(leader, false)
				c.pause(3 * time.Second)
			}
		})
		equal(t, "overlap detected", detected(), true)
	})
}
