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
	"syscall"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
)

// awaitWaiters waits until the lock "a" has n waiters.
func awaitWaiters(t *testing.T, c *client.Client, n int) {
	t.Helper()
	await(t, fmt.Sprintf("^%d$", n), func() string {
		lock, _ := c.GetLock(t.Context(), "a")
		return fmt.Sprint(lock.GetWaiterCount())
	})
}

func TestReplacedJobsEndLikeConflicts(t *testing.T) {
	sh, _ := newServer(t)
	running := sh.holder("--lock a --latest")
	first := sh.waiter("first", "--lock a --latest --min-hold 1h")
	custom := sh.waiter("custom", "--lock a --latest --conflict-exit-code 9")
	silent := sh.waiter("silent", "--lock a --latest --conflict-exit-code 0")
	clearing := sh.start("lkactor once clear a")
	clearing.await("waiting")
	newest := sh.waiter("newest", "--lock a --latest --reason v3")
	// A job whose command cannot start replaces none.
	broken := sh.start("lkactor run --name broken --lock a --latest -- ./missing")
	sh.await("lkactor locks", `waiting +\S+ +broken `)

	running.finish(0, "")
	clearing.exits(1, `jobs are waiting for "a" and need its records`)
	broken.exits(127, "")
	newest.finish(0, "token=")
	first.exits(75, `^lkactor: "a": replaced by the newer job newest@\S+\n.* reason="v3"`)
	custom.exits(9, "replaced by")
	silent.exits(0, "^$")
	sh.run("lkactor run --lock a --wait 0s -- true", 0, "")
}

func TestRunStandsByUntilWaitElapses(t *testing.T) {
	sh, _ := newServer(t)
	sh.holder("--lock b")
	running := sh.holder("--lock c")
	older := sh.waiter("older", "--semaphore a=2 --lock c --latest --wait 20s")
	sh.waiter("newer", "--semaphore a=2 --shared-lock b --lock c --latest")
	running.finish(0, "")
	sh.await("lkactor locks | grep -c older", "^0\n")
	older.exits(75, "within --wait")
}

func TestRunSucceedsIfLeaseExpiresWhileItRecords(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	server, _ := sh.serve("--memory")
	job := sh.holder("--lock a --once v --ttl 6s")
	server.signal(syscall.SIGSTOP)
	job.stdin.Close()
	time.Sleep(7 * time.Second) // longer than the TTL
	server.signal(syscall.SIGCONT)
	job.exits(0, "")
	sh.run("lkactor once list a", 0, "^v\n$")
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
	sh.run("lkactor key create etl --role user:a >key; printf '    quota: {stored_bytes: 600}\\n' >>auth.yaml", 0, "")
	sh.serve("--memory")
	sh.run("lkactor run --lock a --latest --once v -- echo ran", 69, "^lkactor: .*stored_bytes")
	sh.run("lkactor run --lock a --once v -- echo ran", 0, "^ran")
}

// Fifty processes compete, and the leader is killed while the first of them are being served.
func TestSkippingAcrossLeaderChange(t *testing.T) {
	const jobs = 50
	t.Parallel()
	c := newCluster(t, onLoopback)
	c.startMembers("lkactor", memberNames...)
	observer := dial(t, client.Config{Endpoints: c.endpoints})

	// compete returns the exit codes of the jobs, in their order of arrival.
	compete := func(flags, script string) (codes []int) {
		c.awaitHealthy()
		leader := c.await("lkactor cluster status", `(?m)^(\S+) +\S+ +leader`)
		holder := c.holder("--lock a --ttl 5m")
		var started []*process
		for i := range jobs {
			command := fmt.Sprintf("lkactor run --lock a --ttl 5m --name %d %s -- sh -ec '%s' %[1]d", i, flags, script)
			started = append(started, c.start(command))
			awaitWaiters(t, observer, i+1)
		}

		before, err := observer.GetLock(t.Context(), "a")
		check(t, err)
		holder.stdin.Close()
		await(t, "true", func() string {
			lock, _ := observer.GetLock(t.Context(), "a")
			return fmt.Sprint(lock.GetLastToken() > before.LastToken)
		})
		c.running[leader].kill()
		for _, job := range started {
			codes = append(codes, job.wait())
		}
		c.startMembers("lkactor", leader)
		return codes
	}

	codes := compete("--once v", `echo $0 >>once; test $(wc -l <once) -gt 10`)
	c.run("wc -l <once", 0, "^11\n$")
	if got, want := fmt.Sprint(codes), "["+strings.Repeat("1 ", 10)+strings.Repeat("0 ", jobs-11)+"0]"; got != want {
		t.Errorf("with --once, the exit codes are %s, want %s", got, want)
	}

	codes = compete("--latest", `echo $0 >>latest`)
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
		if step < 12 {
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
	session, err := c.NewSession(t.Context(), "holder")
	check(t, err)
	_, err = session.Acquire(t.Context(), "a")
	check(t, err)
	older := sh.start("lkactor run --lock a --latest --ttl 5m -- true")
	awaitWaiters(t, c, 1)

	var mu sync.Mutex
	var victim *process
	requests := 0
	gateway := newGateway(t, address, func(_ http.ResponseWriter, r *http.Request) bool {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		mu.Lock()
		defer mu.Unlock()
		requests++
		if requests != step {
			return requests < step
		}
		if bytes.Contains(body, []byte("lkactor.latest")) && bytes.Contains(body, []byte(`"age"`)) &&
			!bytes.Contains(body, []byte("lkactor.probe")) {
			// The command is running, but may not have got far.
			for deadline := time.Now().Add(testTimeout / 2); started() != "true" && time.Now().Before(deadline); {
				time.Sleep(10 * time.Millisecond)
			}
		}
		victim.kill()
		*r = *r.WithContext(context.WithoutCancel(r.Context()))
		return arrives
	})
	gateway.Start()
	mu.Lock()
	victim = sh.start(fmt.Sprintf("lkactor run --server %s --name victim --lock a --latest --once '%s' --ttl 5m "+
		"-- mkdir '%[2]s'", gateway.Listener.Addr(), value))
	mu.Unlock()
	await(t, "true", func() string {
		lock, _ := c.GetLock(t.Context(), "a")
		return fmt.Sprint(lock.GetWaiterCount() == 2 || exited(victim))
	})
	check(t, session.Close())
	killed := victim.wait() != 0
	for s, err := range c.Sessions(t.Context(), "victim") { // instead of waiting for the TTL
		check(t, err)
		_, _ = c.RevokeSession(t.Context(), s.Info.Id, true) // a late request may have closed it
	}

	if code := older.wait(); code != 0 && (code != 75 || started() != "true") {
		t.Errorf("step %s: the older job exited with %d, and the newer one started: %s", value, code, started())
	}
	// The second retry never runs. The first must run unless the victim may have recorded its success.
	retry := fmt.Sprintf("lkactor run --lock a --once '%s' -- echo ran\n", value)
	want := "^ran\n$"
	if !killed {
		want = "^$"
	} else if started() == "true" {
		want = "^(ran\n)?$"
	}
	sh.run(retry+retry, 0, want)
	return killed
}

// A job that stands by has an idle session.
func TestRevokingIdleSessionSaysThatItsJobMayStart(t *testing.T) {
	sh, address := newServer(t)
	_, err := dial(t, client.Config{Endpoints: []string{address}}).NewSession(t.Context(), "idle")
	check(t, err)
	sh.run("lkactor revoke --session idle", 0, "its job may still start")
}
