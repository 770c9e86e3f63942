//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/leasekeeper/lkactor/bench/internal/harness"
)

// This file runs one scenario of the fleet benchmark. It starts a cluster and thousands of jobs
// that each hold a lock, causes a fault, and counts the jobs that keep their locks. The fault is a
// killed leader, a herd of new jobs, or an overload of the servers.

const (
	// The ramp-up lasts whole keepalive intervals, so that the keepalives are spread evenly. It
	// takes one interval for up to jobsPerInterval jobs, and two for more.
	keepAliveInterval = harness.DefaultTTL / 3
	jobsPerInterval   = 3000
	// calmTime separates the ramp-up from the fault.
	calmTime = 2 * time.Second
	// herdRamp is the time within which all jobs of a herd arrive.
	herdRamp = time.Second
	// overloadTime is how long an overload lasts before the observation begins.
	overloadTime = 50 * time.Second
	// observation is how long jobs must survive. It exceeds the TTL, so a survivor must have
	// completed a keepalive after the fault.
	observation = harness.DefaultTTL + 2*time.Second
	// recoveryTime is how long before the end of an overload no job may be lost.
	recoveryTime = 10 * time.Second
	// lateReports is how long after the observation a busy worker may still report a survivor.
	lateReports = 3 * time.Second
)

// An outcome is the result of one trial.
type outcome struct {
	heldBefore, heldAfter int // holders at the fault and at the end, including restarted ones
	kept                  int
	newStarted, newKept   int
	slowest               time.Duration // of the new jobs' starts
	elections             int
	refusals              int
	connections           float64 // per job
	recovered             bool
}

// A trial is one run of a scenario on a fresh cluster.
type trial struct {
	scenario
	service       service
	plan          plan     // what all workers have in common
	cpu           *slowCPU // nil unless the scenario is slow
	holders, herd pool

	now, printed state
}

// A state is what a trial knows at one time.
type state struct {
	at            time.Time
	holders, herd tally
	accepted      int           // TCP connections, by the whole machine
	serverCPU     time.Duration // of the members that are running
}

// run runs one trial of the service with the given index.
func (sc scenario) run(ctx context.Context, binaries pair[string], index int) (o outcome, err error) {
	ctx, cancel := context.WithTimeout(ctx, 5*harness.Timeout)
	defer cancel()
	if err := checkFileLimit(sc.jobs + sc.newJobs()); err != nil {
		return o, err
	}
	services, err := newServices(binaries, 3)
	if err != nil {
		return o, err
	}
	t := &trial{scenario: sc, service: services[index], plan: plan{Service: index}}
	defer t.service.Close()
	if sc.slow {
		t.cpu, err = newSlowCPU()
		if err != nil {
			return o, err
		}
	}
	defer t.stopLoad()
	if err := t.startServers(ctx, binaries[lkactor]); err != nil {
		return o, err
	}
	if err := t.rampUp(ctx); err != nil {
		return o, err
	}
	return t.measure(ctx)
}

// startServers starts the cluster. The lkactor binary creates the certificates.
func (t *trial) startServers(ctx context.Context, binary string) (err error) {
	for _, m := range t.service.processes() {
		t.plan.Endpoints = append(t.plan.Endpoints, m.Endpoint)
		m.Prepare = func(cmd *exec.Cmd) {
			ownGroup(cmd)
			if t.slow {
				// Otherwise it would depend on the machine, and change when the server is pinned.
				cmd.Env = append(os.Environ(), "GOMAXPROCS=2")
			}
		}
	}
	if t.secure {
		t.plan.Certificates, err = harness.NewCertificates(ctx, binary, t.service.processes())
		if err != nil {
			return err
		}
		if err := t.service.(lkactorService).secure(t.plan.Certificates); err != nil {
			return err
		}
	}
	_, err = t.service.start(ctx)
	return err
}

// rampUp starts the holders. Any that fail to start count as lost.
func (t *trial) rampUp(ctx context.Context) error {
	p := t.plan
	p.Prefix = "holder"
	p.Jobs = t.jobs
	p.MaxStarting = concurrentStarts
	p.Restart = t.fault == overload
	p.Ramp = keepAliveInterval
	if t.jobs > jobsPerInterval {
		p.Ramp *= 2
	}
	if err := t.holders.launch(ctx, p); err != nil {
		return err
	}
	err := t.watch(ctx, "ramp-up", harness.Timeout, func() bool {
		return t.now.holders.Started+t.now.holders.Failed == t.jobs
	})
	if err != nil {
		return err
	}
	if t.slow && t.fault != overload {
		if err := t.slowDown(); err != nil {
			return err
		}
	}
	return t.watch(ctx, "calm", calmTime, nil)
}

func (t *trial) slowDown() error {
	loops := 3 // which leaves the three servers half of their core
	if t.fault == overload {
		// An overload needs twice the jobs that the servers can keep. With half a core for the
		// servers, that is more jobs than the clients' core can run.
		loops = 9 // which leaves them a quarter
	}
	return errors.Join(t.cpu.keepAway(&t.holders), t.cpu.slowDown(t.service.processes(), loops))
}

// measure causes the fault and observes the fleet.
func (t *trial) measure(ctx context.Context) (o outcome, err error) {
	victim := -1
	if t.fault == leaderKilled {
		victim, err = t.service.start(ctx)
		if err != nil {
			return o, err
		}
	}
	termBefore, refusalsBefore, err := t.counters(ctx, victim)
	if err := errors.Join(err, t.sample()); err != nil {
		return o, err
	}
	before := t.now

	switch t.fault {
	case leaderKilled:
		t.service.kill(victim)
	case herd:
		err = t.startHerd(ctx)
	case overload:
		err = errors.Join(t.slowDown(), t.watch(ctx, "overload", overloadTime, nil))
	}
	if err != nil {
		return o, err
	}

	end := time.Now().Add(observation)
	if t.fault == overload {
		o.recovered, err = t.watchRecovery(ctx)
	} else {
		err = t.watch(ctx, "observation", observation+lateReports, func() bool {
			survivors := t.now.holders.heldBeyond(end) + t.now.herd.heldBeyond(end)
			return survivors == t.now.holders.Holding+t.now.herd.Holding
		})
	}
	if err != nil {
		return o, err
	}

	t.stopLoad() // an overloaded member might not report its counters
	term, refusals, err := t.counters(ctx, victim)
	o.heldBefore = before.holders.Holding
	o.heldAfter = t.now.holders.Holding
	o.kept = t.now.holders.heldBeyond(end)
	o.newStarted = t.now.herd.Started
	o.newKept = t.now.herd.heldBeyond(end)
	o.slowest = t.now.herd.Slowest
	o.elections = int(term - termBefore)
	o.refusals = refusals - refusalsBefore
	o.connections = float64(t.now.accepted-before.accepted) / float64(t.jobs+t.newJobs())
	return o, err
}

// startHerd returns once every new job has started or given up.
func (t *trial) startHerd(ctx context.Context) error {
	p := t.plan
	p.Prefix = "herd"
	p.Jobs = t.newJobs()
	p.MaxStarting = p.Jobs
	p.Ramp = herdRamp
	if err := errors.Join(t.herd.launch(ctx, p), t.cpu.keepAway(&t.herd)); err != nil {
		return err
	}
	return t.watch(ctx, "herd", herdRamp+startTimeout+lateReports, func() bool {
		return t.now.herd.Started+t.now.herd.Failed == p.Jobs
	})
}

// watchRecovery waits for the end of the observation, and reports whether the cluster has recovered
// by then: it loses no more jobs, and renews leases, which takes a leader.
func (t *trial) watchRecovery(ctx context.Context) (bool, error) {
	if err := t.watch(ctx, "observation", observation-recoveryTime, nil); err != nil {
		return false, err
	}
	losses := t.now.holders.Losses
	if err := t.watch(ctx, "recovery", recoveryTime-keepAliveInterval, nil); err != nil {
		return false, err
	}
	renewals := t.now.holders.Renewals
	err := t.watch(ctx, "recovery", keepAliveInterval, nil)
	return t.now.holders.Losses == losses && t.now.holders.Renewals > renewals, err
}

func (t *trial) stopLoad() {
	t.holders.stop()
	t.herd.stop()
	if t.slow {
		t.cpu.stop()
	}
}

// counters returns the term, and the refusals of all members except one.
func (t *trial) counters(ctx context.Context, except int) (term int64, refusals int, err error) {
	term, err = t.service.term(ctx)
	for i := range t.service.processes() {
		if i != except {
			n, memberErr := t.service.refusals(ctx, i)
			refusals += n
			err = errors.Join(err, memberErr)
		}
	}
	return term, refusals, err
}

// watch keeps t.now up to date until d has elapsed or done, which may be nil, returns true.
func (t *trial) watch(ctx context.Context, phase string, d time.Duration, done func() bool) error {
	end := time.Now().Add(d)
	for harness.Sleep(ctx, min(reportInterval, time.Until(end))) {
		if err := t.sample(); err != nil {
			return err
		}
		if *verbose && t.now.at.Sub(t.printed.at) >= time.Second {
			t.print(phase)
		}
		finished := done != nil && done()
		if finished || t.now.at.After(end) {
			return nil
		}
	}
	return ctx.Err()
}

func (t *trial) sample() error {
	holders, holdersErr := t.holders.tally()
	newJobs, herdErr := t.herd.tally()
	accepted, err := acceptedConnections()
	t.now = state{at: time.Now(), holders: holders, herd: newJobs, accepted: accepted}
	for _, m := range t.service.processes() {
		usage, _ := m.Usage() // zero for the killed leader
		t.now.serverCPU += usage.CPU
	}
	if t.printed.at.IsZero() {
		t.printed = t.now
	}
	return errors.Join(holdersErr, herdErr, err)
}

// print logs the current state. The figures after the bar cover the time since the previous line.
func (t *trial) print(phase string) {
	now := t.now
	last := t.printed
	t.printed = now
	renewals := now.holders.Renewals + now.herd.Renewals - last.holders.Renewals - last.herd.Renewals
	cores := max(0, now.serverCPU-last.serverCPU).Seconds() / now.at.Sub(last.at).Seconds()
	log.Printf("%-11s holding %5d, new %5d, lost %5d | renewals %5d, connections %5d, server cores %.2f",
		phase, now.holders.Holding, now.herd.Holding, now.holders.Losses+now.herd.Losses,
		renewals, now.accepted-last.accepted, cores)
}

// acceptedConnections returns the number of TCP connections that this machine has accepted.
func acceptedConnections() (int, error) {
	const path = "/proc/net/snmp"
	text, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	// Each protocol has a line of names, and then a line of values.
	lines := strings.Split(string(text), "\n")
	for i, line := range lines {
		if column := slices.Index(strings.Fields(line), "PassiveOpens"); column >= 0 {
			return strconv.Atoi(strings.Fields(lines[i+1])[column])
		}
	}
	return 0, fmt.Errorf("%s lacks PassiveOpens", path)
}

// checkFileLimit returns an error unless a server can keep two connections for every job. Go
// programs raise their soft limit to the hard one.
func checkFileLimit(jobs int) error {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return os.NewSyscallError("getrlimit", err)
	}
	if need := uint64(2 * jobs); limit.Max < need {
		return fmt.Errorf("%d jobs need %d open files per process, but ulimit -Hn is %d", jobs, need, limit.Max)
	}
	return nil
}
