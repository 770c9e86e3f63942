package durable

import (
	"context"
	"strconv"
	"sync"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// read reads until ctx is done, through any member and through each that takes itself for the
// leader.
func (w *workload) read(ctx context.Context) {
	var reads sync.WaitGroup
	for sleep(ctx, randomDuration(w.rng, 200*time.Millisecond)) {
		lock := pick(w.rng, "fast1", "fast2", "fast3")
		chosen := w.fleet.random()
		for _, m := range w.fleet.running() {
			if m == chosen || m.Leader() == m.Member() {
				reads.Go(func() { w.checkRead(ctx, m, lock) })
			}
		}
	}
	reads.Wait()
}

// checkRead checks that a read reflects the writes that were acknowledged before it. It reports
// whether the member has served the read.
func (w *workload) checkRead(ctx context.Context, m *simMember, lock string) bool {
	want := w.acknowledgedWrites()[lock]
	resp, _ := m.engine.RoundTrip(ctx, request(&pb.ReadRequest{Lock: lock, Key: valueKey}))
	if resp.GetRead() == nil {
		return false
	}
	value := resp.GetRead().GetValue()
	if got, _ := strconv.Atoi(value); lease.Token(got) < want {
		w.trace.failf("stale read: %s reads %q under %s, but %d was acknowledged", m.Member(), value, lock, want)
	}
	return true
}

// checkWrites checks that no acknowledged write has been lost, and that each still fences the
// previous holder. There must be no faults.
func (w *workload) checkWrites() {
	ctx, cancel := context.WithTimeout(w.trace.ctx, simRecoveryTime)
	defer cancel()
	for lock, token := range w.acknowledgedWrites() {
		for !w.checkRead(ctx, w.fleet.random(), lock) {
			if !sleep(ctx, 100*time.Millisecond) {
				w.trace.failf("no recovery: reads fail\n%v", w.fleet)
				return
			}
		}
		stale := &pb.WriteRequest{Lock: lock, Key: valueKey, Value: "stale", Token: int64(token) - 1}
		if w.fleet.random().try(stale).GetWrite() != nil {
			w.trace.failf("stale write: %s accepts token %d after token %d", lock, stale.Token, token)
		}
	}
}

// checkReadClock checks that reads use the leader's current clock, and not the last timestamp in
// the log (E2). There must be no faults.
func (w *workload) checkReadClock() {
	const pause = 100 * time.Millisecond
	if w.trace.err() != nil {
		return // after a failure, members may be missing
	}
	m := w.fleet.leader()
	view := m.parts.node.View()
	get := &pb.GetSessionRequest{SessionId: m.try(openRequest()).GetOpenSession().GetSessionId()}
	before := m.try(get).GetGetSession().GetSession()
	time.Sleep(pause)
	after := m.try(get).GetGetSession().GetSession()
	if before == nil || after == nil || view.Context.Err() != nil {
		return // a late message has caused an election
	}
	if passed := before.Remaining.AsDuration() - after.Remaining.AsDuration(); passed < pause {
		w.trace.failf("stale clock: two reads were %v apart, but the clock has advanced by %v", pause, passed)
	}
}

// checkIdleLeader isolates the leader while no job runs, and checks that it answers no read once
// its successor has acknowledged a write (E2). A busy leader rarely shows that, because its reads
// wait behind an entry anyway.
func (w *workload) checkIdleLeader(old *simMember) {
	ctx, cancel := context.WithTimeout(w.trace.ctx, 6*simTimeout)
	defer cancel()
	here := []string{old.Member()}
	w.trace.eventf("isolating %s, which is idle", old.Member())
	repairIn := w.fleet.network.cut(others(here), here)
	defer repairIn()
	repairOut := w.fleet.network.cut(here, others(here))
	defer repairOut()

	successor := w.fleet.forceElection(old)
	sleep(ctx, simTimeout/10)
	const lock = "idle"
	if w.writeThrough(ctx, successor, lock) != nil {
		return // a late message has disturbed the election
	}
	ctx, cancel = context.WithTimeout(w.trace.ctx, simRecoveryTime)
	defer cancel()
	w.checkRead(ctx, old, lock)
	if ctx.Err() != nil {
		w.trace.failf("no response: %s is isolated, but keeps its callers waiting", old.Member())
	}
}

// checkService checks that a job can use a lock through each member. There must be no faults.
func (w *workload) checkService() {
	ctx, cancel := context.WithTimeout(w.trace.ctx, simRecoveryTime)
	defer cancel()
	for _, m := range w.fleet.running() {
		if err := w.writeThrough(ctx, m, "check-"+m.Member()); err != nil {
			w.trace.failf("no recovery: a job on %s fails: %v\n%v", m.Member(), err, w.fleet)
		}
	}
}

func (w *workload) writeThrough(ctx context.Context, m *simMember, lock string) error {
	cl := m.engine.Client()
	defer cl.Close()
	session, err := cl.NewSession(ctx, "check", client.SessionTTL(6*simTimeout))
	if err != nil {
		return err
	}
	l, err := session.Acquire(ctx, lock)
	if err != nil {
		return err
	}
	return w.write(ctx, cl, l)
}
