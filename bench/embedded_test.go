package bench_test

import (
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/asynkron/protoactor-go/actor"
	"golang.org/x/sync/errgroup"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/durable"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
)

// A setup describes an engine and its users. Session i uses lock i modulo the number of locks.
type setup struct {
	journal  bool
	sessions int
	locks    int
}

var setups = []setup{
	{journal: false, sessions: 1, locks: 1},
	{journal: false, sessions: 64, locks: 64},
	{journal: false, sessions: 64, locks: 8},
	{journal: true, sessions: 1, locks: 1},
	{journal: true, sessions: 64, locks: 64},
	{journal: true, sessions: 64, locks: 8},
}

func (s setup) String() string {
	store := "memory"
	if s.journal {
		store = "journal"
	}
	return fmt.Sprintf("store=%s/sessions=%d/locks=%d", store, s.sessions, s.locks)
}

func (s setup) contended() bool { return s.sessions > s.locks }

// start starts the engine and returns its client. It is ready for requests.
func (s setup) start(tb testing.TB, system *actor.ActorSystem) *client.Client {
	var config actors.Config
	if s.journal {
		config.Journal = openJournal(tb, durable.Config{})
	}
	return readyClient(tb, startEngine(tb, system, config))
}

// A load performs n ops, and returns an error if they did not have the expected effect.
type load func(n int) error

// measure runs a load as a benchmark.
func measure(b *testing.B, run load) {
	b.ReportAllocs()
	b.ResetTimer()
	if err := run(b.N); err != nil {
		b.Fatal(err)
	}
	b.StopTimer()
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "ops/s")
}

func TestEmbeddedLoads(t *testing.T) {
	for _, s := range setups {
		t.Run(s.String(), func(t *testing.T) {
			t.Parallel()
			run := embeddedLoad(t, s)
			if err := run(minOpsPerSession * s.sessions); err != nil {
				t.Error(err)
			}
		})
	}
}

func embeddedLoad(tb testing.TB, s setup) load {
	ctx := tb.Context()
	c := s.start(tb, systemtest.New(tb))
	sessions := make([]*client.Session, s.sessions)
	for i := range sessions {
		session, err := c.NewSession(ctx, fmt.Sprint("session-", i))
		if err != nil {
			tb.Fatal(err)
		}
		sessions[i] = session
	}
	audit := newAudit(s)
	cycle := func(i int) error {
		l, err := sessions[i].Acquire(ctx, audit.lockName(i))
		if err != nil {
			return err
		}
		if err := audit.hold(i, l.Token()); err != nil {
			releaseErr := l.Release(ctx)
			return errors.Join(err, releaseErr)
		}
		return l.Release(ctx)
	}
	return func(n int) error {
		if err := share(n, s.sessions, cycle); err != nil {
			return err
		}
		return audit.check(n)
	}
}

// share calls op n times in total, from the given number of goroutines. It passes the index of the
// goroutine, and returns the first error.
func share(n, goroutines int, op func(i int) error) error {
	var ready, started atomic.Int64
	var group errgroup.Group
	for i := range goroutines {
		group.Go(func() error {
			// If the thread that starts or wakes the goroutines is preempted, the first few would do
			// all the ops without contention. So wait for the others, and stay runnable meanwhile.
			ready.Add(1)
			for ready.Load() < int64(goroutines) {
				runtime.Gosched()
			}
			for {
				if started.Add(1) > int64(n) {
					return nil
				}
				if err := op(i); err != nil {
					started.Store(int64(n)) // ends the other goroutines
					return err
				}
			}
		})
	}
	return group.Wait()
}
