//go:build linux

package main

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestRun(t *testing.T) {
	sh, _ := newServer(t)
	unreachable := sh.start("lkactor run --lock a --server 127.0.0.1:1 --connect-timeout 1s -- true")
	for _, c := range []struct {
		args    string
		code    int
		pattern string
	}{
		{`--lock a -- sh -c 'exit 3'`, 3, `^$`},
		{`--lock a -- sh -c 'kill -9 $$'`, 137, `^$`},
		{`--lock a -- cat <<<input`, 0, `^input\n$`},
		{`--lock a -- printenv LKACTOR_TOKEN LKACTOR_SCOPE`, 0, `^4\na\n$`},
		{`--lock b --lock a -- printenv LKACTOR_LEASES`, 0, `^\[{"lock":"a","token":"5"},{"lock":"b","token":"1"}\]`},
		{`--lock a -- sh -c 'sleep 1000 & echo $! >pid'; kill -0 $(<pid)`, 1, `No such process`},
		{`--lock a --wait 1ns -- echo free`, 0, `^free`},
		{`--shared --lock a -- lkactor run --shared --wait 0s --lock a -- echo both`, 0, `^both`},
		{`--lock a --meta team=etl --meta q=x=y -- lkactor sessions`, 0, `\nlkactor .* pid=\d+ q="?x=y"? team=etl`},
		{`--lock a --meta host=pod -- lkactor locks a`, 0, `held +exclusive +lkactor +pod `},
		{`--lock s --limit 2 -- printenv LKACTOR_LEASES`, 0, `"slot":0`},
		{`--lock s --limit 2 -- lkactor run --lock a -- printenv LKACTOR_SLOT`, 1, `^$`},
		{`--lock a -- no-such-command`, 127, `not found`},
		{`--lock a -- ''`, 127, `no such file`},
		{`--lock a -- /bin` + strings.Repeat("/.", 600) + `/echo long`, 0, `^long`},
		{`--lock a -- /dev/null`, 126, `permission denied`},
		{`--lock a --ttl 0 -- true`, 64, `--ttl must be`},
		{`--lock a --wait -1s -- true`, 64, `--wait must not be negative`},
		{`--lock a --limit 0 -- true`, 64, `--limit must be`},
		{`--lock a --limit 2 --min-hold 1s -- true`, 64, `--min-hold cannot`},
		{`--lock a --meta team -- true`, 64, `KEY=VALUE`},
		{`--lock $'caf\xe9' -- true`, 64, `UTF-8`},
		{`--lock a --server nowhere -- true`, 64, `HOST:PORT`},
		{`--lokc a -- true`, 64, `unknown flag`},
		{`--lock a --api-key-file missing -- true`, 78, `--api-key-file`},
	} {
		sh.run("lkactor run "+c.args, c.code, c.pattern)
	}
	sh.run("lkactor why lkactor", 1, "no open session")
	unreachable.exits(69, "unavailable")
}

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

func TestRunLimit(t *testing.T) {
	sh, _ := newServer(t)
	const flags = "--lock pool --limit 2"
	first, second, third := sh.holder(flags), sh.holder(flags), sh.waiter("third", flags)
	first.finish(0, "token=1 scope=pool#0 slot=0")
	third.finish(0, "token=3 scope=pool#0 slot=0")
	second.finish(0, "token=2 scope=pool#1 slot=1")
}

func TestRunMinHold(t *testing.T) {
	sh, _ := newServer(t)
	sh.run("lkactor run --lock b --min-hold 1h -- true", 0, "^$")
	sh.run("lkactor run --lock a --lock b --min-hold 1h --wait 0s -- true", 75, "minimum hold by true@")
	sh.run("echo '#!/missing' >bad; chmod +x bad; lkactor run --lock a --min-hold 1h -- ./bad || true", 0, "start ./bad")
	hungUp := sh.start(defaultSignals + "lkactor run --lock a --lock b --min-hold 1h --verbose -- true")
	hungUp.await(`waiting for "b"`)
	hungUp.signal(syscall.SIGHUP)
	hungUp.exits(129, "")
	sh.run("lkactor locks", 0, `^LOCK.*\nb +min-hold .*\n$`) // the jobs that never ran left none on a
	waiter := sh.waiter("next", "--lock b")
	sh.run("lkactor why next", 0, "^blocked by the minimum hold on b")
	sh.run("lkactor revoke b", 1, "use --force")
	sh.run("lkactor revoke --force b", 0, "Cleared")
	waiter.finish(0, "token=2")
}

func TestRunReopensExpiredSession(t *testing.T) {
	sh, _ := newServer(t)
	holder, waiter := sh.holder("--lock b"), sh.waiter("waiter", "--lock a --lock b --ttl 3s")
	waiter.signal(syscall.SIGSTOP)
	sh.await("lkactor why waiter", "no open session")
	waiter.signal(syscall.SIGCONT)
	sh.await("lkactor locks", "waiting +exclusive +waiter ")
	holder.finish(0, "")
	waiter.finish(0, "^token=2 scope=a")
}

func TestRunStartsOverAsDeadlockVictim(t *testing.T) {
	sh, address := newServer(t)
	older, err := dial(t, client.Config{Endpoints: []string{address}}).NewSession(t.Context(), "older")
	check(t, err)
	_, err = older.Acquire(t.Context(), "b")
	check(t, err)
	victim := sh.waiter("victim", "--lock a --lock b")
	_, err = older.Acquire(t.Context(), "a")
	check(t, err)
	check(t, older.Close())
	victim.finish(0, "^token=3 scope=a")
}

func TestNestedRunFailsAtOnce(t *testing.T) {
	sh, _ := newServer(t)
	for _, args := range []string{
		"--lock a -- lkactor run --lock a",
		"--lock a -- lkactor run --lock b -- lkactor run --shared --lock a",
		"--lock a --shared -- lkactor run --lock a",
		"--lock a --limit 1 -- lkactor run --limit 1 --lock a",
	} {
		sh.run("lkactor run "+args+" -- true", 64, `"a" is held by a parent`)
	}
	_, other := newShell(t).serve("--memory")
	sh.run("lkactor run --lock a -- lkactor run --server "+other+" --lock a -- echo unrelated", 0, "^unrelated")
}

func TestRunReportsWait(t *testing.T) {
	sh, _ := newServer(t)
	sh.holder("--lock a --name first")
	sh.run("lkactor run --lock a --wait 0s -- true", 75, `^lkactor: "a" is locked\n  held by first@.* expires in`)
	sh.run("lkactor run --lock a --wait 1ns -- true", 75, `^lkactor: "a" is locked\n  held by first@`)
	sh.converse("lkactor run --lock a --wait 1ns -- true", `waiting for "a" at position 1\s+held by first@`, "")
	sh.waiter("second", "--lock a")
	sh.job("--lock a --verbose").await(`waiting for "a" at position 2\s+held by first@`)
}

func TestRunWithBlockedStderr(t *testing.T) {
	sh, address := newServer(t)
	sh.fullPipe("pipe")
	const flags = "--lock a --verbose 2>pipe"
	holder, signaled := sh.holder("--lock a"), sh.waiter("signaled", flags)
	signaled.signal(syscall.SIGTERM)
	signaled.exits(143, "")

	// After --wait, run closes its session and blocks on the error message until a signal ends it.
	impatient := sh.job("--name impatient --wait 1ns " + flags)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	c := dial(t, client.Config{Endpoints: []string{address}})
	for e, err := range c.Watch(ctx, &pb.WatchRequest{AfterRevision: new(uint64(0))}) {
		if check(t, err); e.Type == pb.EventType_EVENT_TYPE_SESSION_ENDED && e.Session.Name == "impatient" {
			break
		}
	}
	await(t, "already finished", func() string { return fmt.Sprint(impatient.cmd.Process.Signal(syscall.SIGTERM)) })

	patient := sh.waiter("patient", flags)
	holder.finish(0, "")
	patient.finish(0, "^token=2")
}

// The job's child reports when the guard has stopped it. The guard signals parents first.
func TestRunSendsOneSIGTERM(t *testing.T) {
	sh, _ := newServer(t)
	sh.write("job", "(trap 'kill -VTALRM $$; exit' TERM; echo child; while :; do sleep 0.1; done) 2>&- &\n"+countingJob)
	fresh, signaled := sh.start("lkactor run --ttl 1h --shared --lock a -- bash job"),
		sh.start("lkactor run --ttl 1h --shared --lock a -- bash job")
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
