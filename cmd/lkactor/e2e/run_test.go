//go:build linux && integration

package e2e

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestRunSignals(t *testing.T) {
	sh, _ := newServer(t)
	job := sh.start(`lkactor run --lock a -- sh -c 'trap "echo caught; exit 7" USR1; echo ready
		while :; do sleep 0.1; done'`)
	job.await("ready")
	waiter := sh.waiter("waiter", "--lock a")
	waiter.signal(syscall.SIGTERM)
	waiter.exits(143, "^$")
	sh.run("lkactor why waiter", 1, "no open session")
	job.signal(syscall.SIGUSR1)
	job.exits(7, "caught")
}

func TestRunSemaphore(t *testing.T) {
	sh, _ := newServer(t)
	const flags = "--semaphore pool=2"
	first := sh.holder(flags)
	second := sh.holder(flags)
	third := sh.waiter("third", flags)
	first.finish(0, "token=1 scope=pool#0 slot=0")
	third.finish(0, "token=3 scope=pool#0 slot=0")
	second.finish(0, "token=2 scope=pool#1 slot=1")
}

func TestExclusiveLockNextToASemaphoreExcludes(t *testing.T) {
	sh, _ := newServer(t)
	const common = " --semaphore fleet=3 --shared-lock config"
	first := sh.holder("--lock tenant/a" + common)
	second := sh.waiter("second", "--lock tenant/a"+common)
	sh.run("lkactor locks tenant/a", 0, `^LOCK.*\n.*held +exclusive .*\n.*waiting +exclusive +second .*\n$`)

	// The waiter occupies no slot, so two other tenants get the rest.
	b := sh.holder("--lock tenant/b" + common)
	c := sh.holder("--lock tenant/c" + common)
	sh.run("lkactor run --wait 0s --lock tenant/d"+common+" -- true", 75, `"fleet" is locked`)
	b.finish(0, `"fleet","token":"2","slot":1`)
	c.finish(0, `"fleet","token":"3","slot":2`)
	first.finish(0, `{"lock":"tenant/a","token":"1"}`)
	second.finish(0, `{"lock":"tenant/a","token":"2"}`)
}

func TestRunMinHold(t *testing.T) {
	sh, _ := newServer(t)
	sh.run("lkactor run --lock b --min-hold 1h -- true", 0, "^$")
	sh.run("lkactor run --lock a --lock b --min-hold 1h --wait 0s -- true", 75, "minimum hold by true@")
	sh.run("echo '#!/missing' >bad; chmod +x bad; lkactor run --lock a --min-hold 1h -- ./bad || true", 0,
		"start ./bad")
	hungUp := sh.start("lkactor run --lock a --lock b --min-hold 1h --verbose -- true")
	hungUp.await(`waiting for "b"`)
	hungUp.signal(syscall.SIGHUP)
	hungUp.exits(129, "")
	sh.run("lkactor locks", 0, `^LOCK.*\nb +min-hold .*\n$`) // jobs that never ran left no minimum hold on lock a
	waiter := sh.waiter("next", "--lock b")
	sh.run("lkactor why next", 0, "^blocked by the minimum hold on b\nto clear it: lkactor revoke --force --token 1 b\n")
	sh.run("lkactor revoke b", 1, "run:\n  lkactor revoke --force --token 1 b\n")
	sh.run("lkactor revoke --force --token 1 b", 0, "Cleared")
	waiter.finish(0, "token=2")
}

func TestRunReopensExpiredSession(t *testing.T) {
	sh, _ := newServer(t)
	holder := sh.holder("--lock b")
	waiter := sh.waiter("waiter", "--max-queue 9 --lock a --lock b --ttl 5s")
	waiter.signal(syscall.SIGSTOP)
	sh.await("lkactor why waiter", "no open session")
	waiter.signal(syscall.SIGCONT)
	sh.await("lkactor locks", "waiting +exclusive +waiter ")
	holder.finish(0, "")
	waiter.finish(0, `"a","token":"2"`)
}

func TestRunStartsOverAsDeadlockVictim(t *testing.T) {
	sh, address := newServer(t)
	c := dial(t, client.Config{Endpoints: []string{address}})
	older, err := c.NewSession(t.Context(), "older")
	check(t, err)
	_, err = older.Acquire(t.Context(), "b")
	check(t, err)
	victim := sh.waiter("victim", "--max-queue 9 --lock a --lock b")
	_, err = older.Acquire(t.Context(), "a")
	check(t, err)
	check(t, older.Close())
	victim.finish(0, `"a","token":"3"`)
}

func TestNestedRunOnAnotherServer(t *testing.T) {
	sh, _ := newServer(t)
	_, other := newShell(t).serve("--memory")
	sh.run("lkactor run --lock a -- lkactor run --server "+other+" --lock a -- echo unrelated", 0, "^unrelated")
}

func TestRunReportsWait(t *testing.T) {
	sh, _ := newServer(t)
	sh.holder("--lock a --name first")
	sh.run("lkactor run --lock a --wait 0s -- true", 75, `^lkactor: "a" is locked\n  held by first@.* expires in`)
	sh.run("lkactor run --lock a --wait 1ns -- true", 75, `^lkactor: "a" is locked\n  held by first@`)
	sh.converse("lkactor run --lock a --wait 4s -- true", `waiting for "a" at position 1, held by first@`, "")
}

func TestRunWithBlockedStderr(t *testing.T) {
	sh, address := newServer(t)
	sh.fullPipe("pipe")
	const flags = "--lock a --verbose 2>pipe"
	holder := sh.holder("--lock a")
	signaled := sh.waiter("signaled", flags)
	signaled.signal(syscall.SIGTERM)
	signaled.exits(143, "")

	// After --wait, run closes its session and blocks on the error message until a signal ends it.
	impatient := sh.job("--name impatient --wait 1ns " + flags)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	c := dial(t, client.Config{Endpoints: []string{address}})
	for e, err := range admin.New(c).Watch(ctx, &pb.WatchRequest{AfterRevision: new(uint64(0))}) {
		check(t, err)
		if e.Type == pb.EventType_EVENT_TYPE_SESSION_ENDED && e.Session.Name == "impatient" {
			break
		}
	}
	await(t, "already finished", func() string {
		err := impatient.cmd.Process.Signal(syscall.SIGTERM)
		return fmt.Sprint(err)
	})

	patient := sh.waiter("patient", flags)
	sh.job("--lock a --verbose").await("waiting for") // by now, patient has tried to print that too
	holder.finish(0, "")
	patient.finish(0, "^token=2")
}

// The job's child signals the job when the child gets SIGTERM from the guard. The guard signals
// parents first, so any SIGTERM for the job has been sent by then.
func TestRunSendsOneSIGTERM(t *testing.T) {
	sh, _ := newServer(t)
	sh.write("job", `exec 2>/dev/null
		trap 'echo got SIGTERM' TERM; trap 'stop=1' USR1
		(trap 'kill -USR1 $$; exit' TERM; echo child; while :; do sleep 0.1; done) &
		echo ready; until [ "$stop" ]; do sleep 0.1; done`)
	// The job ends when its child gets SIGTERM, a twelfth of the TTL after the revocation.
	const run = "lkactor run --ttl 1m --shared-lock a -- sh job"
	fresh := sh.start(run)
	signaled := sh.start(run)
	for _, p := range []*process{fresh, signaled} {
		p.await("(?s)ready.*child|child.*ready")
	}
	signaled.signal(syscall.SIGTERM)
	signaled.await("got SIGTERM")
	sh.run("lkactor revoke a", 0, "Revoked")
	for _, p := range []*process{fresh, signaled} {
		if out := p.exits(79, "(?s).*"); strings.Count(out, "got SIGTERM") != 1 {
			t.Errorf("want one SIGTERM in:\n%s", out)
		}
	}
}

// The leftover process forks and exits repeatedly, faster than the guard can scan /proc.
func TestForkingLeftoverIsKilled(t *testing.T) {
	sh, _ := newServer(t)
	sh.write("hop", `trap "" TERM; sh hop &`)
	sh.run("lkactor run --ttl 6s --lock a -- sh -c 'sh hop; exit 3'", 3, "^lkactor: stopped the processes that sh left running.*\n$")
}

func TestReportOfLeftoversKeepsTheExitCodeAndNeverBlocks(t *testing.T) {
	sh, _ := newServer(t)
	sh.fullPipe("pipe")
	sh.write("job", "sleep 1000 & exit 3")
	outputs := make(map[*process]string)
	for _, command := range []string{"lkactor run --shared-lock a -- sh job", "lkactor guard -- sh job"} {
		working := sh.start(command)
		outputs[working] = "left running"
		blocked := sh.start(command + " 2>pipe")
		outputs[blocked] = "^$"
		broken := sh.start("bash -o pipefail -c '" + command + " 2>&1 | true'")
		outputs[broken] = "^$"
	}
	for p, output := range outputs {
		p.exits(3, output)
	}
}
