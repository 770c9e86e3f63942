package durable

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/sequencer"
)

var (
	seeds     = flag.Uint64("seeds", 2, "number of seeds that TestSimulation runs")
	firstSeed = flag.Uint64("seed", 1, "first seed of TestSimulation, or 0 for a random one")
)

const (
	simTimeout = 500 * time.Millisecond // the election timeout
	// simMaxDelay limits how late a message can be, and how long a write can stall.
	simMaxDelay = 8 * simTimeout
	// A simulation has several rounds of faults, and the cluster must recover after each. Otherwise
	// the next election would hide a member that is stuck.
	simRounds    = 3
	simRoundTime = 10 * time.Second
	// simRecoveryTime limits each step of a recovery.
	simRecoveryTime = 30 * time.Second
)

// TestSimulation runs members, engines and clients under random faults of the network, the disks
// and the machines, while an operator changes the members.
//
// It checks that leases never overlap and tokens rise, that no read is stale, and that no crash loses
// a vote or an acknowledged write. No request may be applied twice, or after the response NOT_LOGGED.
// After each round of faults, the cluster must recover, and the members' states and histories must
// agree. To try fresh seeds, pass -seed 0 -seeds 100.
//
// It trusts etcd's library to sync the log. It does not corrupt files, restore old copies or mix
// versions; other tests do. It misses some narrow races, so it does not replace the unit tests.
//
// The seed decides the settings and the mix of faults. It does not replay a run exactly, because
// goroutines and Raft's timeouts are not seeded, so a failure prints a trace.
func TestSimulation(t *testing.T) {
	t.Parallel()
	skipWithoutDirectorySyncs(t)
	first := *firstSeed
	if first == 0 {
		first = 1 + rand.Uint64N(1e9)
	}
	for i := range *seeds {
		seed := first + i
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := newSimulation(t, seed)
				defer s.close()
				s.run()
				if err := s.trace.err(); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// This is the control for TestSimulation. Each new leader's clock jumps by 0.3 s, as it might if it
// followed the wall clock (E5). The checker must notice that, and the jobs must notice overlapping
// leases.
func TestSimulationDetectsClockJump(t *testing.T) {
	t.Parallel()
	skipWithoutDirectorySyncs(t)
	const jump = 300 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		s := newSimulation(t, 1)
		defer s.close()
		s.awaitRecovery()
		checkerTrace := newTrace() // so that the checker does not end the run
		s.fleet.checker.mu.Lock()
		s.fleet.checker.trace = checkerTrace
		s.fleet.checker.mu.Unlock()
		ctx, cancel := context.WithTimeout(s.trace.ctx, 5*time.Minute)
		defer cancel()
		var jobs sync.WaitGroup
		jobs.Go(func() { s.jobs.run(ctx) })

		for sleep(ctx, 2*time.Second) {
			_ = s.fleet.leader().TransferLeader(ctx, "") // on failure, the old leader's clock jumps
			time.Sleep(simTimeout / 10)                  // the new leader must first commit an entry
			leader := s.fleet.leader()
			// The clock continues from the last command, so there must be a recent one.
			leader.try(openRequest())
			term := sequencer.Term{Number: leader.term(), Since: time.Now().Add(-jump), ConfirmReads: true}
			if leader.Leader() == leader.Member() {
				leader.parts.replica.Lead(term)
			}
		}
		jobs.Wait()
		wantError(t, s.trace.err(), "overlapping leases")
		wantError(t, checkerTrace.err(), "fast clock")
	})
}

// A simulation connects the parts of one run.
type simulation struct {
	t        *testing.T
	seed     uint64
	rng      *rand.Rand
	trace    *trace
	fleet    *fleet
	jobs     *workload
	operator *operator
	faults   *injector
	watchdog *time.Timer
}

func newSimulation(t *testing.T, seed uint64) *simulation {
	rng := rand.New(&lockedSource{source: rand.NewPCG(seed, 0)})
	sizes := []int{5, 3, 1}
	founders := simNames[:sizes[seed%3]]
	// A member that lags receives a snapshot if they are frequent, and entries if they are rare.
	snapshotBytes := pick(rng, 1<<10, 2<<10, 4<<10, 8<<10, 32<<10)

	s := &simulation{t: t, seed: seed, rng: rng, trace: newTrace()}
	s.trace.eventf("%d members, a snapshot every %d bytes", len(founders), snapshotBytes)
	// A hang would otherwise advance the fake clock forever.
	s.watchdog = time.AfterFunc(6*time.Minute, func() {
		debug.SetTraceback("all")
		panic(fmt.Sprintf("seed %d is stuck\n%v", seed, s.trace))
	})
	s.fleet = newFleet(t, rng, s.trace, snapshotBytes)
	s.fleet.list(founders...)
	s.jobs = newWorkload(rng, s.trace, s.fleet)
	s.operator = newOperator(rng, s.trace, s.fleet, founders)
	s.faults = &injector{rng: rng, trace: s.trace, fleet: s.fleet}
	for _, name := range founders {
		s.fleet.start(name)
	}
	return s
}

// close stops the members, and prints the trace if the test has failed.
func (s *simulation) close() {
	if s.t.Failed() {
		s.t.Logf("-seed=%d -seeds=1 runs similar faults\n%v", s.seed, s.trace)
	}
	s.fleet.close()
	s.watchdog.Stop()
}

// run returns at the first failure, which is in the trace.
func (s *simulation) run() {
	for round := range simRounds {
		if round > 0 && s.operator.isSmall() {
			s.resize(1 + s.rng.IntN(3))
		}
		s.runRound()
		if !s.awaitRecovery() {
			return
		}
		s.jobs.checkWrites()
		s.jobs.checkReadClock()
		if s.operator.isSmall() {
			s.resize(3)
		}
		s.checkIdleLeaders()
	}
	s.checkDirectories()
	s.t.Logf("%v, %v", s.jobs, s.fleet.audit)
}

// runRound runs the jobs, the operator and the faults. It returns when all faults are repaired.
func (s *simulation) runRound() {
	ctx, cancel := context.WithTimeout(s.trace.ctx, simRoundTime)
	defer cancel()
	var running sync.WaitGroup
	running.Go(func() { s.jobs.run(ctx) })
	running.Go(func() { s.operator.run(ctx) })
	running.Go(func() { s.faults.run(ctx) })
	running.Wait()
	s.trace.eventf("the faults have ended")
}

// resize adds or removes voters while there are no faults.
func (s *simulation) resize(voters int) {
	for len(s.operator.wanted) != voters && s.trace.err() == nil {
		if len(s.operator.wanted) < voters {
			s.operator.beginAddition()
		} else {
			s.operator.beginRemoval()
		}
		s.awaitRecovery()
	}
}

// checkIdleLeaders makes each member the leader in turn, and checks its reads once it is deposed.
func (s *simulation) checkIdleLeaders() {
	members := s.fleet.running()
	if len(members) < 3 {
		return // no successor can be elected without the leader
	}
	// The leader goes first, because a transfer would end the term in which the cluster has grown.
	i := slices.Index(members, s.fleet.leader())
	members[0], members[i] = members[i], members[0]
	for _, m := range members {
		if !s.awaitEqualStates() {
			return
		}
		if m.TransferLeader(s.trace.ctx, m.Member()) == nil { // a late message can disturb it
			s.jobs.checkIdleLeader(m)
		}
	}
}

// awaitRecovery reports whether the operator's change completes, and all members become ready and
// reach the same state.
func (s *simulation) awaitRecovery() bool {
	ctx, cancel := context.WithTimeout(s.trace.ctx, simRecoveryTime)
	defer cancel()
	if err := s.operator.finish(ctx); err != nil {
		s.trace.failf("no recovery: %v\n%v", err, s.fleet)
	}
	return s.awaitEqualStates()
}

func (s *simulation) awaitEqualStates() bool {
	ctx, cancel := context.WithTimeout(s.trace.ctx, simRecoveryTime)
	defer cancel()
	for sleep(ctx, 100*time.Millisecond) {
		if s.haveEqualStates() {
			return true
		}
	}
	s.trace.failf("no recovery: the members are not ready, or their states differ\n%v", s.fleet)
	return false
}

func (s *simulation) haveEqualStates() bool {
	thaw := s.fleet.freeze()
	defer thaw()
	members := s.fleet.running()
	for _, m := range members {
		if !m.isReady() || m.applied() != members[0].applied() {
			return false
		}
	}
	states := make(map[string]bool)
	for _, m := range members {
		states[fmt.Sprint(*m.parts.node.Members(), canonical(m.records()))] = true
	}
	return len(states) == 1
}

// checkDirectories stops the members, and verifies their directories and their histories.
func (s *simulation) checkDirectories() {
	// A member that has just installed a snapshot starts a history file with the next command. So
	// there must be a command after the last late message and the last stalled write.
	sleep(s.trace.ctx, simMaxDelay+simTimeout)
	s.jobs.checkService()
	if !s.awaitEqualStates() {
		return
	}
	members := s.fleet.running()
	var all []*segment
	for _, m := range members {
		found := splitAtGaps("the search through "+m.Member(), m.searchAll().Events)
		if _, err := addUp(found); err != nil {
			s.trace.failf("wrong history: %v", err)
		}
		all = append(all, found...)
	}
	for _, m := range members {
		m.parts.cancel() // so that the leader does not transfer its leadership
	}
	for _, m := range members {
		m.backend.Stop()
		state := m.records()
		s.fleet.stop(m)
		if _, err := Verify(m.dir, nil); err != nil {
			s.trace.failf("invalid directory: %v", err)
		}
		segments := readSegments(s.t, m.dir)
		if _, err := checkHistory(segments, state); err != nil {
			s.trace.failf("wrong history of %s: %v", m.Member(), err)
		}
		all = append(all, segments...)
	}
	if err := compareHistories(all); err != nil {
		s.trace.failf("wrong history: %v", err)
	}
}

// A lockedSource makes a rand.Rand safe for concurrent use.
type lockedSource struct {
	mu     sync.Mutex
	source rand.Source
}

func (s *lockedSource) Uint64() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.source.Uint64()
}

func pick[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

// sleep waits for d. It returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}
