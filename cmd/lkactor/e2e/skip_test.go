//go:build linux && integration

package e2e

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

// awaitWaiters waits until the lock "a" has n waiters.
func awaitWaiters(t *testing.T, c *client.Client, n int) {
	t.Helper()
	await(t, fmt.Sprintf("^%d$", n), func() string {
		lock, _ := admin.New(c).GetLock(t.Context(), "a")
		return fmt.Sprint(lock.GetWaiterCount())
	})
}

func TestReplacedJobsEndAtOnceAndNeverInSilence(t *testing.T) {
	sh, _ := newServer(t)
	running := sh.holder("--lock a --latest 1")
	first := sh.waiter("first", "--lock a --latest 2 --min-hold 1h")
	custom := sh.waiter("custom", "--lock a --latest 2 --conflict-exit-code 9")
	zero := sh.waiter("zero", "--lock a --latest 2 --conflict-exit-code 0")
	newest := sh.waiter("newest", "--lock a --latest 3")

	const replaced = `^lkactor: "a": version 2 was replaced by version 3\n$`
	first.exits(75, replaced)
	custom.exits(9, replaced)
	zero.exits(0, replaced)
	sh.run("lkactor run --lock a --latest 2 -- echo ran", 75, replaced)
	running.finish(0, "")
	newest.finish(0, "token=2")
	sh.run("lkactor run --lock a --wait 0s -- true", 0, "")
}

func TestResetKeepsAVersionThatWasGrantedWhileItWaited(t *testing.T) {
	sh, _ := newServer(t)
	running := sh.holder("--lock a --latest 1")
	sh.waiter("older", "--lock a --latest 2")
	reset := sh.start("lkactor latest reset a")
	reset.await("waiting")
	newest := sh.waiter("newest", "--lock a --latest 9")
	running.finish(0, "")
	newest.finish(0, "")
	reset.exits(1, "granted version 9 while this command waited")
	sh.run("lkactor latest show a", 0, "^9\n$")
}

func TestGuideRollsBack(t *testing.T) {
	sh, _ := newServer(t)
	sh.run("lkactor run --lock deploy/prod --latest 4 -- true", 0, "")
	blocks := parseBlocks(readDocument(t, "docs/guides/skipping.md"))
	blocks = blocks[blockWith(t, blocks, "latest show"):]
	wantBlocks(t, blocks, 2, 2)
	runBlocks(sh, blocks)
}

func TestNewestJobNeverSucceedsByWaitingTooLong(t *testing.T) {
	sh, _ := newServer(t)
	sh.holder("--lock a")
	sh.run("lkactor run --lock a --latest 1 --wait 10ms --conflict-exit-code 0 -- true", 75, `"a" is locked`)
	sh.run("lkactor run --lock a --latest 1 --wait 10ms --conflict-exit-code 9 -- true", 9, `"a" is locked`)
}

func TestNewestOfSimultaneousJobsRunsLast(t *testing.T) {
	sh, _ := newServer(t)
	for round := range 20 {
		script := fmt.Sprintf(`for v in 1 2 3 4 5; do
			lkactor run --lock a%[1]d --latest $v -- sh -c "echo $v >>ran%[1]d" 2>/dev/null &
		done; wait; sort -c ran%[1]d && tail -n 1 ran%[1]d`, round)
		sh.run(script, 0, "^5\n$")
	}
}

// stallFromRecord is like stall, for the request that records a job's success and all later ones.
func stallFromRecord(sh *shell, server string) (reached, resume func()) {
	var recording atomic.Bool
	return stall(sh, server, func(r *http.Request, _ []byte) bool {
		if r.URL.Path == pbconnect.LockServiceMarkDoneProcedure {
			recording.Store(true)
		}
		return recording.Load()
	})
}

func TestRunSucceedsIfLeaseExpiresWhileItRecords(t *testing.T) {
	sh, server := newServer(t)
	reached, resume := stallFromRecord(sh, server)
	job := sh.start("lkactor run --lock a --once v --ttl 12s -- true")
	reached()
	sh.await("lkactor locks --server "+server, "^No locks")
	resume()
	job.exits(0, "")
	sh.run("lkactor once list a", 0, "^v\n$")
}

func TestSuccessIsNotRecordedAfterALaterHolderHasUsedTheStore(t *testing.T) {
	sh, server := newServer(t)
	reached, resume := stallFromRecord(sh, server)
	job := sh.start("lkactor run --lock a --once friday --ttl 1m -- true")
	reached()
	sh.run("export LKACTOR_SERVER="+server+"; lkactor revoke --force --token 1 a; lkactor once clear a", 0, "")
	resume()
	job.exits(79, `the work succeeded, but "friday" could not be recorded, so it may be repeated`)
}

func TestJobThatOutlivesFrozenRunIsNotRecorded(t *testing.T) {
	sh, _ := newServer(t)
	job := sh.start(`lkactor run --lock a --once v --ttl 6s -- sh -c 'echo "job $$, guard $PPID."; cat'`)
	pid := job.await(`job (\d+),`)
	guard := job.await(`guard (\d+)\.`)
	job.signal(syscall.SIGSTOP)
	sh.run("kill -STOP "+guard+"; lkactor run --lock a -- true", 0, "")
	job.stdin.Close()
	sh.await("cat /proc/"+pid+"/stat", `\) Z `)
	sh.run("kill -CONT "+guard, 0, "")
	job.signal(syscall.SIGCONT)
	job.exits(79, "may have overlapped with the next holder")
	sh.run("lkactor once list a", 0, "^No values")
}

func TestGracefulShutdownIsNotRecorded(t *testing.T) {
	sh, _ := newServer(t)
	const script = `trap "exit 0" HUP TERM; echo started; sleep 1000 & wait`
	const run = "setsid lkactor run --lock a --once v -- sh -c '" + script + "'"
	for _, signal := range []syscall.Signal{syscall.SIGHUP, syscall.SIGTERM} {
		for _, toGroup := range []bool{false, true} {
			job := sh.start(run)
			job.await("started")
			target := job.cmd.Process.Pid
			if toGroup {
				target = -target
			}
			check(t, syscall.Kill(target, signal))
			job.exits(130, "may be repeated: it had been told to stop")
		}
	}
	sh.run("lkactor run --lock a --once v -- echo ran", 0, "^ran")
}

func TestRunChecksItsQuotaBeforeTheCommand(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	sh.env = append(sh.env, "LKACTOR_AUTH_FILE=auth.yaml", "LKACTOR_API_KEY_FILE=key")
	sh.run("lkactor key create etl --role user:a >key; printf '    quota: {stored_bytes: 500}\\n' >>auth.yaml", 0, "")
	sh.serve("--memory")
	sh.run("lkactor run --lock a --latest 1 --once v -- echo ran", 69, "^lkactor: .*stored_bytes")
	sh.run("lkactor run --lock a --once v -- echo ran", 0, "^ran")
}

func TestRunbookClearsDatedLocks(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	sh.env = append(sh.env, "LKACTOR_AUTH_FILE=auth.yaml", "LKACTOR_API_KEY_FILE=key")
	sh.run("lkactor key create etl --role user:exports/ >key; echo '    quota: {stored_bytes: 1000}' >>auth.yaml", 0, "")
	sh.serve("--memory")
	for _, lock := range []string{"2025-12-30", "\"2025-12-31\no'clock\"", "2026-01-01"} {
		sh.run("lkactor run --once done --lock exports/"+lock+" -- true", 0, "")
	}
	const next = "lkactor run --once done --lock exports/2026-01-02 -- echo ran"
	sh.run(next, 69, "stored_bytes.*'lkactor locks --stored'")
	sh.run("lkactor locks --stored", 0, `^LOCK +BYTES +USER\nexports/2025-12-30 +290 +etl\n.*\n.*\n$`)
	sh.run("lkactor locks --stored --contains 01-01 --json | jq .storedBytes", 0, `^290\n$`)
	sh.run("lkactor locks --stored --contended", 64, "cannot be combined")
	sh.run("lkactor locks --stored --host a", 64, "cannot be combined")

	blocks := parseBlocks(readDocument(t, "docs/guides/monitoring.md"))
	pipeline := blocks[blockWith(t, blocks, "once clear")].script
	sh.run(pipeline, 0, `^(Removed 1 value from .*2025.*\n){2}$`)
	sh.run(pipeline, 0, "^$")
	sh.run("lkactor locks --stored", 0, `^LOCK.*\nexports/2026-01-01 .*\n$`)
	sh.run(next, 0, "^ran")
}

// Fifty processes compete, and the leader is killed while the first of them are being served.
func TestSkippingAcrossLeaderChange(t *testing.T) {
	const jobs = 50
	t.Parallel()
	c := newCluster(t, onLoopback)
	c.startMembers("lkactor", memberNames...)
	observer := dial(t, client.Config{Endpoints: c.endpoints})

	// compete returns the exit codes of the jobs, in their order of arrival.
	compete := func(flags func(i int) string, script string, grants int64) (codes []int) {
		c.awaitHealthy()
		leader := c.await("lkactor cluster status", `(?m)^(\S+) +\S+ +leader`)
		holder := c.holder("--lock a --ttl 5m")
		var started []*process
		for i := range jobs {
			command := fmt.Sprintf("lkactor run --lock a --ttl 5m --name %d %s -- sh -ec '%s' %[1]d", i, flags(i), script)
			started = append(started, c.start(command))
			await(t, fmt.Sprintf("^%d$", i), func() (last string) {
				lock, _ := admin.New(observer).GetLock(t.Context(), "a")
				for _, waiter := range lock.GetWaiters() {
					last = waiter.Session.Name
				}
				return last
			})
		}

		before, err := admin.New(observer).GetLock(t.Context(), "a")
		check(t, err)
		holder.stdin.Close()
		await(t, "true", func() string {
			lock, _ := admin.New(observer).GetLock(t.Context(), "a")
			return fmt.Sprint(lock.GetLastToken() > before.LastToken)
		})
		c.running[leader].kill()
		for _, job := range started {
			codes = append(codes, job.wait())
		}
		after, err := admin.New(observer).GetLock(t.Context(), "a")
		check(t, err)
		if got := after.LastToken - before.LastToken; got != grants {
			t.Errorf("with %s, there were %d grants, want %d", flags(0), got, grants)
		}
		c.startMembers("lkactor", leader)
		return codes
	}

	codes := compete(func(int) string { return "--once v" }, `echo $0 >>once; test $(wc -l <once) -gt 10`, 11)
	c.run("wc -l <once", 0, "^11\n$")
	if got, want := fmt.Sprint(codes), "["+strings.Repeat("1 ", 10)+strings.Repeat("0 ", jobs-11)+"0]"; got != want {
		t.Errorf("with --once, the exit codes are %s, want %s", got, want)
	}

	codes = compete(func(i int) string { return fmt.Sprint("--latest ", i+1) }, `echo $0 >>latest`, 1)
	c.run("cat latest", 0, "^49\n$")
	if got, want := fmt.Sprint(codes), "["+strings.Repeat("75 ", jobs-1)+"0]"; got != want {
		t.Errorf("with --latest, the exit codes are %s, want %s", got, want)
	}
}

// A newer job is killed at each of its requests in turn, before or after that arrives.
func TestRunIsKilledAtEveryStep(t *testing.T) {
	sh, address := newServer(t)
	c := dial(t, client.Config{Endpoints: []string{address}})
	for _, arrives := range []bool{false, true} {
		step := 1
		for killAtStep(sh, c, address, step, arrives) {
			step++
		}
		if step < 5 {
			t.Errorf("the job had only %d steps", step)
		}
	}
}

// killAtStep reports whether the job got as far as the step.
func killAtStep(sh *shell, c *client.Client, address string, step int, arrives bool) bool {
	t := sh.t
	value := fmt.Sprint(step, arrives)
	started := func() string {
		_, err := os.Stat(filepath.Join(sh.dir, value))
		return fmt.Sprint(err == nil)
	}
	sh.run("lkactor latest reset a", 0, "")
	session, err := c.NewSession(t.Context(), "holder")
	check(t, err)
	_, err = session.Acquire(t.Context(), "a")
	check(t, err)
	older := sh.start("lkactor run --lock a --latest 1 --ttl 5m -- true")
	awaitWaiters(t, c, 1)

	var mu sync.Mutex
	var victim *process
	requests := 0
	var asked atomic.Bool // the victim's acquire has been let through
	gateway := newGateway(t, address, func(_ http.ResponseWriter, r *http.Request) bool {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		mu.Lock()
		defer mu.Unlock()
		requests++
		passes := requests < step || requests == step && arrives
		if passes && bytes.Contains(body, []byte(value)) {
			asked.Store(true)
		}
		if requests != step {
			return requests < step
		}
		victim.kill()
		*r = *r.WithContext(context.WithoutCancel(r.Context()))
		return arrives
	})
	gateway.Start()
	mu.Lock()
	victim = sh.start(fmt.Sprintf("lkactor run --server %s --name victim --lock a --latest 2 --once '%s' --ttl 5m "+
		"-- mkdir '%[2]s'", gateway.Listener.Addr(), value))
	mu.Unlock()
	await(t, "true", func() string {
		return fmt.Sprint(exited(older) || exited(victim))
	})
	check(t, session.Close())
	killed := victim.wait() != 0
	for s, err := range admin.New(c).Sessions(t.Context(), "victim") { // instead of waiting for the TTL
		check(t, err)
		_, _ = admin.New(c).RevokeSession(t.Context(), s.Info.Id, true) // a late request may have closed it
	}

	if code := older.wait(); code != 0 && (code != 75 || !asked.Load()) {
		t.Errorf("step %s: the older job exited with %d, and the newer one asked: %v", value, code, asked.Load())
	}
	// The second retry never runs. The first must run unless the victim may have recorded its success.
	retry := fmt.Sprintf("lkactor run --lock a --once '%s' -- echo ran\n", value)
	const skipped = "lkactor: .*skipped, already done.*\n"
	first := "ran\n"
	if !killed {
		first = skipped
	} else if started() == "true" {
		first += "|" + skipped
	}
	sh.run(retry+retry, 0, "^("+first+")"+skipped+"$")
	return killed
}

func TestRevokingIdleSessionSaysThatItsJobMayStart(t *testing.T) {
	sh, address := newServer(t)
	_, err := dial(t, client.Config{Endpoints: []string{address}}).NewSession(t.Context(), "idle")
	check(t, err)
	sh.run("lkactor revoke --session idle", 0, "its job may still start")
}
