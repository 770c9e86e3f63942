//go:build linux && integration

package e2e

import (
	"bytes"
	"io"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"testing"
)

func TestRunSucceedsOnlyIfItsLeasesHaveLasted(t *testing.T) {
	restart := func(sh *shell, server *process, address string) {
		server.kill()
		sh.start("lkactor serve --memory --listen " + address).await("serves locks")
	}
	// To a job, a pause of its machine looks like the forced end of its session.
	forceEnd := func(sh *shell, _ *process, _ string) {
		sh.run(`eval "$(lkactor revoke --force --session job 2>&1 | tail -n 1)"`, 0, "Ended session")
	}
	for name, tt := range map[string]struct {
		fault func(*shell, *process, string)
		code  int
	}{
		"forced end":     {forceEnd, 79},
		"restart":        {restart, 79},
		"lost responses": {func(*shell, *process, string) {}, 0},
	} {
		for _, flags := range []string{"", "--once v"} {
			t.Run(name+flags, func(t *testing.T) {
				sh := newShell(t)
				server, address := sh.serve("--memory")
				// With this TTL, the job's next keepalive comes too late to reveal the loss.
				job := sh.holder("--name job --lock L --ttl 1h --server " + loseFirstResponses(t, address) + " " + flags)
				tt.fault(sh, server, address)
				if tt.code == 0 {
					job.finish(0, "token=.*\n$")
				} else {
					job.finish(tt.code, "may have overlapped with the next holder.*lease lost")
				}
				recorded := "No values"
				if tt.code == 0 && flags != "" {
					recorded = "^v\n$"
				}
				sh.run("lkactor once list L", 0, recorded)
			})
		}
	}
}

// loseFirstResponses returns the address of a proxy that loses the response to the first request
// for each call with which a job ends.
func loseFirstResponses(t *testing.T, address string) string {
	var seen sync.Map
	gateway := newGateway(t, address, func(w http.ResponseWriter, r *http.Request) bool {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		ends := strings.HasSuffix(r.URL.Path, "/CloseSession") || strings.HasSuffix(r.URL.Path, "/MarkDone")
		if _, repeated := seen.LoadOrStore(r.URL.Path, true); repeated || !ends {
			return true
		}
		if resp, err := http.Post("http://"+address+r.URL.Path, r.Header.Get("Content-Type"), r.Body); err == nil {
			resp.Body.Close()
		}
		w.WriteHeader(http.StatusBadGateway)
		return false
	})
	gateway.Start()
	t.Cleanup(func() {
		if _, ok := seen.Load("/lkactor.v1.LockService/Acquire"); !ok {
			t.Error("the proxy did not recognize the job's calls")
		}
	})
	return gateway.Listener.Addr().String()
}

func TestSignalEndsTheWaitForAConfirmation(t *testing.T) {
	sh := newShell(t)
	server, _ := sh.serve("--memory")
	job := sh.start("lkactor run --lock L --ttl 1h -- sh -c 'echo ready; until [ -e go ]; do sleep 0.05; done'")
	job.await("ready")
	server.kill()
	sh.write("go", "")
	job.await("waiting up to 1h0m0s for the service to confirm")
	job.signal(syscall.SIGTERM)
	job.exits(0, "cannot release the locks")
}
