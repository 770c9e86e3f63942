package durable

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/leasekeeper/lkactor/actors/durable/internal/store"
)

// An injector causes random faults. It is safe for concurrent use.
type injector struct {
	rng   *rand.Rand
	trace *trace
	fleet *fleet
}

// A fault afflicts a member, and returns once it has been repaired. It hurries when ctx is done.
type fault func(ctx context.Context, m *simMember)

// run causes faults, several at a time, until ctx is done. It returns when all are repaired.
func (in *injector) run(ctx context.Context) {
	faults := []fault{
		in.partition, in.partition, in.isolateAndCrash, in.isolateAndCrash, in.disturb, in.disturb,
		in.resetConnections, in.slowDisk, in.stallDisk, in.stallDisk, in.crash, in.crash, in.crashAll,
		in.restart, in.divergeLogs, in.transfer, in.transferAndCrash, in.depose, in.snapshot,
	}
	// A few messages are always late, so that some outlive every other fault.
	background := &disturbance{drop: 1, delay: 1, repeat: 1, maxDelay: simMaxDelay}
	repair := in.fleet.network.disturb(background)
	defer repair()

	var running sync.WaitGroup
	for range 1 + in.rng.IntN(3) {
		running.Go(func() {
			for in.pause(ctx, 3*simTimeout) {
				if victim := pick(in.rng, in.fleet.leader(), in.fleet.random()); victim != nil {
					pick(in.rng, faults...)(ctx, victim)
				}
			}
		})
	}
	running.Wait()
}

// pause waits for a random time up to limit. It returns false if ctx ends first.
func (in *injector) pause(ctx context.Context, limit time.Duration) bool {
	return sleep(ctx, randomDuration(in.rng, limit))
}

// duration returns a time that is either too short for an election, or may allow several.
func (in *injector) duration() time.Duration {
	return randomDuration(in.rng, pick(in.rng, simTimeout, 6*simTimeout, 6*simTimeout))
}

// others returns the machines that run no member of a group.
func others(group []string) []string {
	return slices.DeleteFunc(slices.Clone(simNames), func(machine string) bool { return runsOn(group, machine) })
}

// partition separates m and perhaps another member from the rest, or from only one of them. It may
// cut only one direction.
func (in *injector) partition(ctx context.Context, m *simMember) {
	here := []string{m.Member()}
	if in.rng.IntN(3) == 0 {
		here = append(here, pick(in.rng, others(here)...))
	}
	there := others(here)
	if in.rng.IntN(4) == 0 {
		there = there[:1]
	}
	direction := pick(in.rng, "<->", "<->", "->", "<-")
	in.trace.eventf("cutting %v %s %v", here, direction, there)
	if direction != "<-" {
		repair := in.fleet.network.cut(here, there)
		defer repair()
	}
	if direction != "->" {
		repair := in.fleet.network.cut(there, here)
		defer repair()
	}
	sleep(ctx, in.duration())
	in.trace.eventf("restoring %v %s %v", here, direction, there)
}

// isolateAndCrash crashes m while it catches up, which is when it overwrites entries or installs a
// snapshot.
func (in *injector) isolateAndCrash(ctx context.Context, m *simMember) {
	here := []string{m.Member()}
	in.trace.eventf("isolating %s", m.Member())
	repairOut := in.fleet.network.cut(here, others(here))
	repairIn := in.fleet.network.cut(others(here), here)
	sleep(ctx, 2*simTimeout+randomDuration(in.rng, 3*simTimeout))
	in.trace.eventf("reconnecting %s", m.Member())
	in.fleet.network.crash(address(m.Member())) // the connections lose what they still hold
	repairOut()
	repairIn()
	in.crash(ctx, m)
}

// depose cuts off the leader m, or only the responses to it, and has a successor elected at once.
// For a while, two members then take themselves for the leader.
func (in *injector) depose(ctx context.Context, m *simMember) {
	here := []string{m.Member()}
	in.trace.eventf("deposing %s", m.Member())
	repairIn := in.fleet.network.cut(others(here), here)
	defer repairIn()
	if in.rng.IntN(2) == 0 {
		in.pause(ctx, simTimeout/2) // the others may receive an entry that m cannot commit
	}
	repairOut := in.fleet.network.cut(here, others(here))
	defer repairOut()
	in.fleet.forceElection(m)
	sleep(ctx, in.duration())
	in.trace.eventf("reconnecting %s", m.Member())
}

// divergeLogs has several leaders elected whose entries reach few members or none. Otherwise two
// logs would rarely differ by more than one entry.
func (in *injector) divergeLogs(ctx context.Context, _ *simMember) {
	d := &disturbance{onlyAppends: true, drop: pick(in.rng, 70, 100, 100), maxDelay: simTimeout}
	in.trace.eventf("forcing elections, and dropping %d%% of the entries", d.drop)
	repair := in.fleet.network.disturb(d)
	defer repair()
	for range 2 + in.rng.IntN(5) {
		in.fleet.forceElection(nil)
		in.pause(ctx, simTimeout/2)
	}
}

// disturb makes the messages from m, those to m, or all messages unreliable.
func (in *injector) disturb(ctx context.Context, m *simMember) {
	id := m.parts.self.ID
	d := pick(in.rng, &disturbance{from: id}, &disturbance{to: id}, &disturbance{})
	d.drop = pick(in.rng, 0, 0, 10, 30)
	d.delay = pick(in.rng, 10, 40, 100-d.drop)
	d.repeat = min(pick(in.rng, 0, 30), 100-d.drop-d.delay)
	d.maxDelay = pick(in.rng, simTimeout/10, simTimeout, 6*simTimeout)
	in.trace.eventf("disturbing messages %v", d)
	repair := in.fleet.network.disturb(d)
	sleep(ctx, in.duration())
	repair()
	in.trace.eventf("no longer disturbing messages from %x to %x", d.from, d.to)
}

func (in *injector) resetConnections(_ context.Context, m *simMember) {
	in.trace.eventf("resetting the connections of %s", m.Member())
	in.fleet.network.crash(address(m.Member()))
}

func (in *injector) slowDisk(ctx context.Context, m *simMember) {
	period := in.duration()
	delay := pick(in.rng, simTimeout/10, simTimeout)
	in.trace.eventf("writes of %s take up to %v, for %v", m.Member(), delay, period)
	m.disk.slowDown("", period, delay)
	sleep(ctx, period)
}

func (in *injector) stallDisk(ctx context.Context, m *simMember) {
	place := pick(in.rng, "", store.LogDir, store.SnapshotDir, store.MarkFile)
	in.trace.eventf("writes of %s to %q stall for up to %v", m.Member(), place, simMaxDelay)
	m.disk.slowDown(place, 2*simTimeout, simMaxDelay)
	in.pause(ctx, simMaxDelay)
}

func (in *injector) crash(ctx context.Context, m *simMember) {
	if m.claim() {
		in.awaitWrite(ctx, m)
		in.crashAndRestart(ctx, m)
	}
}

// crashAll crashes all members at once, except those that another fault is about to stop.
func (in *injector) crashAll(ctx context.Context, m *simMember) {
	if !m.claim() {
		return
	}
	in.awaitWrite(ctx, m)
	members := []*simMember{m}
	for _, other := range in.fleet.running() {
		if other.claim() {
			members = append(members, other)
		}
	}
	in.crashAndRestart(ctx, members...)
}

// awaitWrite usually waits until one of m's next writes to a random place has reached a random
// phase. The caller must then crash m.
func (in *injector) awaitWrite(ctx context.Context, m *simMember) {
	phase := pick(in.rng, "", beforeWrite, duringWrite, duringWrite, failedWrite, beforeReturn, afterReturn)
	if phase == "" {
		return
	}
	place := pick(in.rng, store.LogDir, store.LogDir, store.LogDir, store.SnapshotDir, store.SnapshotDir,
		store.MarkFile, historyDir)
	skip := pick(in.rng, 0, 0, 1, 1, 2, 3)
	if place == store.MarkFile {
		skip = 0 // it is synced only once a second
	}
	select {
	case <-m.disk.setTrap(place, phase, skip):
		in.trace.eventf("%s is %s to %s", m.Member(), phase, place)
	case <-time.After(4 * simTimeout):
		return
	case <-ctx.Done():
		return
	}
	if phase != failedWrite || place == historyDir {
		return
	}
	select {
	case <-m.engine.Done():
	case <-time.After(simRecoveryTime):
		in.trace.failf("ignored failure: %s goes on after a failed write to %s", m.Member(), place)
	}
}

func (in *injector) crashAndRestart(ctx context.Context, members ...*simMember) {
	crash := pick(in.rng, in.fleet.cutPower, in.fleet.cutPower, in.fleet.kill)
	crash(members...)
	var restarts sync.WaitGroup
	for _, m := range members {
		restarts.Go(func() {
			in.pause(ctx, pick(in.rng, simTimeout/20, simTimeout, 6*simTimeout))
			in.fleet.start(m.Member())
		})
	}
	restarts.Wait()
}

func (in *injector) restart(ctx context.Context, m *simMember) {
	if m.claim() {
		in.trace.eventf("stopping %s", m.Member())
		in.fleet.stop(m)
		sleep(ctx, in.duration())
		in.fleet.start(m.Member())
	}
}

func (in *injector) transfer(ctx context.Context, m *simMember) {
	ctx, cancel := context.WithTimeout(ctx, 4*simTimeout)
	defer cancel()
	name := ""
	if successor := in.fleet.random(); successor != nil && in.rng.IntN(2) == 0 {
		name = successor.Member()
	}
	in.trace.eventf("asking %s for a transfer to %q", m.Member(), name)
	_ = m.TransferLeader(ctx, name) // the other faults can make it fail
}

// transferAndCrash crashes m during an election, which is when it stores a term and a vote.
func (in *injector) transferAndCrash(ctx context.Context, m *simMember) {
	var transfer sync.WaitGroup
	transfer.Go(func() { in.transfer(ctx, m) })
	in.pause(ctx, 20*time.Millisecond)
	in.crash(ctx, m)
	transfer.Wait()
}

func (in *injector) snapshot(ctx context.Context, m *simMember) {
	in.trace.eventf("%s takes a snapshot", m.Member())
	ctx, cancel := context.WithTimeout(ctx, simTimeout)
	defer cancel()
	_ = m.snapshot(ctx) // the other faults can make it fail
}
