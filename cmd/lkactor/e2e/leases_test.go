//go:build linux

package e2e

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

func TestInterruptedAcquireLeavesTheQueue(t *testing.T) {
	sh, _ := newServer(t)
	sh.run("lkactor acquire --lock L --ttl 1h", 0, "")
	for _, signal := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP} {
		p := sh.start("lkactor acquire --lock L --ttl 1h")
		sh.await("lkactor locks", "waiting")
		p.signal(signal)
		p.exits(128+int(signal), "")
		sh.run("lkactor locks | grep -c '^L '", 0, "^1\n$")
	}
}

func TestRetriedCloseIsNoLoss(t *testing.T) {
	sh, address := newServer(t)
	forward := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: address}) },
	}
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if r.URL.Path == pbconnect.LockServiceCloseSessionProcedure {
			r.Body = io.NopCloser(bytes.NewReader(body))
			forward.ServeHTTP(httptest.NewRecorder(), r)
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		forward.ServeHTTP(w, r)
	}))
	defer proxy.Close()
	sh.env = append(sh.env, "LKACTOR_SERVER="+strings.TrimPrefix(proxy.URL, "http://"))
	sh.run("lkactor acquire --lock L --ttl 1h >lease.env; . ./lease.env; lkactor release", 0, "^$")
	sh.run("lkactor run --lock L --wait 0s -- true", 0, "^$")
}

func TestStalledRunStopsItsJobAndSaysWhy(t *testing.T) {
	sh, address := newServer(t)
	operator := admin.New(dial(t, client.Config{Endpoints: []string{address}}))
	p := sh.start(`lkactor run --lock L --ttl 3s -- ` +
		`sh -c 'trap "echo terminated; exit" TERM; echo running; sleep 60 & wait'`)
	p.await("running")
	p.signal(syscall.SIGSTOP)
	p.await("terminated")
	// Wait until a keepalive is overdue, because only then does the client notice a stall. That is
	// already so, unless run was stopped between a keepalive and its next message to the guard.
	await(t, "true", func() string {
		lock, err := operator.GetLock(t.Context(), "L")
		check(t, err)
		return fmt.Sprint(len(lock.Holders) == 0 || lock.Holders[0].Lease.Remaining.AsDuration() <= time.Second)
	})
	p.signal(syscall.SIGCONT)
	p.exits(79, "lease lost: expired: the last keepalive succeeded at .* this process was stalled")
	sh.start("lkactor watch --after 0").await("lease-ended .* cause=(session-)?expired")
}

func TestJobEndsWithItsWrapper(t *testing.T) {
	sh, _ := newServer(t)
	// With this TTL, only the death of the wrapper can stop the job in time.
	p := sh.start(`lkactor run --lock L --ttl 1h -- ` +
		`sh -c 'trap "echo terminated; exit" TERM; echo running; sleep 90 & wait'`)
	p.await("running")
	p.signal(syscall.SIGKILL)
	p.await("terminated")
}

func TestRevocationStopsJob(t *testing.T) {
	sh, _ := newServer(t)
	p := sh.holder("--lock L --ttl 3s")
	sh.run("lkactor revoke L", 0, "")
	p.exits(79, "lease lost: revoked")
}

func TestRevocationOfOneLockIsNoExpiryOfAnother(t *testing.T) {
	sh, _ := newServer(t)
	p := sh.holder("--lock a --lock b --ttl 3s")
	sh.run("lkactor revoke a", 0, "")
	p.exits(79, "lease lost: revoked")
	sh.start("lkactor watch --after 0").await("lease-ended +lock=b .* cause=session-closed")
}

func TestInterruptedRunIsNotSkipped(t *testing.T) {
	sh, _ := newServer(t)
	sh.run("lkactor acquire --lock L --ttl 1h", 0, "")
	p := sh.start("lkactor run --lock L --wait 1h --conflict-exit-code 0 -- true")
	sh.await("lkactor locks", "waiting")
	p.signal(syscall.SIGTERM)
	p.exits(128+int(syscall.SIGTERM), "")
}

// A shell aborts its script only if the command has died of the signal.
func TestRunDiesOfTheSignalThatEndedItsJobOrItsWait(t *testing.T) {
	sh, _ := newServer(t)
	for signal, want := range map[syscall.Signal]string{
		syscall.SIGHUP:  "signal: hangup",
		syscall.SIGINT:  "signal: interrupt",
		syscall.SIGTERM: "signal: terminated",
		syscall.SIGUSR1: "exit status 138",
	} {
		holder := sh.start("lkactor run --lock L -- cat")
		fmt.Fprintln(holder.stdin, "running")
		holder.await("running")
		for _, p := range []*process{sh.waiter("waiter", "--lock L"), holder} {
			p.signal(signal)
			p.wait()
			if got := p.cmd.ProcessState.String(); got != want {
				t.Errorf("%s ended with %s, want %s", p.script, got, want)
			}
		}
	}
	sh.run("lkactor sessions", 0, "^No sessions")
}

func TestSignalDoesNotHideALoss(t *testing.T) {
	sh, _ := newServer(t)
	p := sh.holder("--lock L")
	sh.run("lkactor revoke --force --token 1 L", 0, "")
	p.signal(syscall.SIGTERM)
	p.exits(79, "revoked by force")
}

func TestFailureToReleaseIsOnlyAWarning(t *testing.T) {
	sh, server := newServer(t)
	proxy := intercept(t, server, func(w http.ResponseWriter, r *http.Request, _ []byte) bool {
		if r.URL.Path == pbconnect.LockServiceCloseSessionProcedure {
			w.WriteHeader(http.StatusRequestEntityTooLarge)
			return false
		}
		return true
	})
	sh.env = append(sh.env, "LKACTOR_SERVER="+proxy)
	sh.run("lkactor run --lock L --ttl 1h -- true", 0, "^lkactor: cannot release the locks; they expire within 1h")
	sh.run("lkactor acquire --lock L --ttl 1h --wait 0s", 75, "^lkactor: cannot close the session")
}

func TestAcquireKeepsAShortTTL(t *testing.T) {
	sh, _ := newServer(t)
	sh.run("lkactor acquire --lock L --ttl 12s >lease.env; . ./lease.env; lkactor renew --json", 0, `"remaining":"12s"`)
}

func TestSessionOfAnotherUserIsRefused(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	sh.env = append(sh.env, "LKACTOR_AUTH_FILE=auth.yaml", "LKACTOR_API_KEY_FILE=ops")
	sh.run("lkactor key create ops --role admin >ops; lkactor key create etl --role user >etl", 0, "")
	sh.serve("--memory")
	sh.run("lkactor acquire --api-key-file etl --lock L --ttl 1h --reason upgrade >lease.env", 0, "")
	sh.run(". ./lease.env; lkactor renew", 77, "belongs to another user")
	sh.run(". ./lease.env; lkactor release", 77, "belongs to another user")
	sh.run("lkactor locks", 0, `held .* user "etl", .*reason "upgrade"`)
	sh.run(". ./lease.env; lkactor release --api-key-file etl --json", 0, `^{"lock":"L",`)
}

func TestExplainNamesTheReasonOfAHolder(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	server, _ := sh.serve("")
	sh.run("lkactor acquire --lock L --ttl 1h --reason upgrade", 0, "")
	server.stop()
	sh.run("lkactor explain lkactor.data/history --lock L", 0, `granted to "acquire" \(login .*, reason "upgrade"\)`)
}

func TestDefaultServerExplainsAFrozenJob(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	server, _ := sh.serve("")
	sh.holder("--lock X --name frozen --ttl 3s").kill()
	sh.run("lkactor run --lock X --name next -- true", 0, "")
	server.await(`"lease expired" lock=X token=1 cause="session expired" host=\S+ ` +
		`ttl=3s keepalive_gap=3s session=frozen`)
	sh.await("lkactor explain --lock X", `token 1 of "frozen" expired.*\n.*granted to "next" with token 2`)

	server.stop()
	sh.serve("")
	sh.await("lkactor explain lkactor.data --from 1h", "the server restarted")
	sh.run("lkactor explain lkactor.data --session frozen@$(uname -n)", 0,
		`(?s)session TTL: +3s\n.*none for 3s\n.*next holder: +"next" .*token 2`)
}

func TestLongWaitIsPrinted(t *testing.T) {
	sh, _ := newServer(t)
	holder := sh.holder("--lock L --name first --reason backup")
	cron := sh.start("lkactor run --lock L -- true")
	sh.await("lkactor locks", "waiting")
	verbose := sh.start("lkactor run --lock L --verbose -- true")
	sh.await("lkactor locks", "(?s)waiting.*waiting")
	pipeline := sh.start("env CI=true lkactor acquire --lock L --ttl 1h >lease.env")
	verbose.await("waiting")
	pipeline.await("waiting")
	holder.finish(0, "")

	const lines = `^lkactor: waiting for "L" at position %d, held by first@\S+ \(reason "backup"\)\n` +
		`lkactor: acquired "L" after \S+\n$`
	cron.exits(0, "^$")
	verbose.exits(0, fmt.Sprintf(lines, 2))
	pipeline.exits(0, fmt.Sprintf(lines, 3))
	sh.run("lkactor run --lock free --verbose -- true", 0, "^$")
}

func TestMaxQueue(t *testing.T) {
	sh, _ := newServer(t)
	holder := sh.holder("--lock L --name first")
	second := sh.waiter("second", "--lock L --max-queue 1")
	const full = `^lkactor: "L" is locked, and its queue has reached --max-queue 1\n  held by first@`
	sh.run("lkactor run --lock L --max-queue 1 -- true", 75, full)
	sh.run("lkactor acquire --lock L --ttl 1h --max-queue 1", 75, full)
	sh.run("lkactor run --lock L --max-queue 1 --conflict-exit-code 0 -- echo ran", 0, "^$")
	sh.run("lkactor run --lock L --max-queue 0 -- true", 64, "use --wait 0s")
	holder.finish(0, "")
	second.finish(0, "^token=2 ")
}
