//go:build integration

package client_test

import (
	"context"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/plumbing/transport"
	"github.com/leasekeeper/lkactor/actors/server"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

func init() { integration = true }

func TestEmbeddingProgramRuns(t *testing.T) {
	t.Parallel()
	_, program, _ := strings.Cut(readDocument(t, "guides/go.md"), "```go\n")
	program, _, _ = strings.Cut(program, "```")
	file := filepath.Join(t.TempDir(), "main.go")
	check(t, os.WriteFile(file, []byte(program), 0o600))
	out, err := exec.CommandContext(t.Context(), "go", "run", file).CombinedOutput()
	if err != nil || !strings.Contains(string(out), "exporting with token 1") {
		t.Errorf("go run: %v\n%s", err, out)
	}
}

func TestAdminRetriesOnlyWithoutEffect(t *testing.T) {
	t.Parallel()
	target, _ := serve(t, startEngine(t), server.Config{})
	member := newFront(t, target, "http")
	c, err := transport.Dialer{}.Dial(timeout(t, time.Minute), transport.Config{Endpoints: []string{member.address}})
	check(t, err)
	defer c.Close()
	calls := 0
	faults := []fault{reject(pb.Reason_REASON_NOT_LOGGED), freeze} // one for each call
	err = c.Admin(timeout(t, time.Minute), func(ctx context.Context, admin pbconnect.AdminServiceClient) error {
		member.set(faults[calls])
		defer member.set(nil)
		calls++
		_, err := admin.TransferLeader(ctx, &pb.TransferLeaderRequest{})
		return err
	})
	wantError(t, err, client.ErrOutcomeUnknown)
	wantEqual(t, "frozen member detected", strings.Contains(err.Error(), "stopped responding"), true)
	wantEqual(t, "calls", calls, 2)

	c.Close()
	wantError(t, c.Admin(t.Context(), nil), client.ErrClosed)
}

func TestOneFaultyMember(t *testing.T) {
	t.Parallel()
	target, _ := serve(t, startEngine(t), server.Config{})
	test := func(t *testing.T, protocol string, f fault) {
		bad := newFront(t, target, protocol)
		good := newFront(t, target, protocol)
		cfg := client.Config{Endpoints: []string{bad.address, good.address}, TLS: good.tls}
		good.set(freeze) // so that the first two clients select the other member
		holder := dialConfig(t, cfg)
		idle := dialConfig(t, cfg)
		s := open(t, holder, "a", client.SessionTTL(time.Hour))
		l := acquire(t, s, t.Name())
		good.set(nil)
		bad.set(f)

		ctx := timeout(t, time.Minute)
		cfg.Endpoints = append([]string{"127.0.0.1:1", listen(t).Addr().String()}, cfg.Endpoints...)
		fresh := dialConfig(t, cfg)
		check(t, fresh.Write(ctx, l.Lock(), "k", "as the first call", l.Token()))
		extended := client.NextExtension(l)
		eventually(t, "a keepalive", func() bool { return isClosed(extended) })
		check(t, idle.Write(ctx, l.Lock(), "k", "after a long silence", l.Token()))
		check(t, l.Release(ctx))
	}
	var tests sync.WaitGroup // they mostly wait, so all run at once
	faults := map[string]fault{
		"frozen": freeze,
		"crashing": func(http.ResponseWriter, *http.Request) bool {
			panic(http.ErrAbortHandler)
		},
		"partitioned":        reject(pb.Reason_REASON_NOT_LOGGED),
		"outdated auth file": reject(pb.Reason_REASON_UNAUTHENTICATED),
		"maintenance page":   errorPage(http.StatusOK),
		"404":                errorPage(http.StatusNotFound),
		"502":                errorPage(http.StatusBadGateway),
	}
	for name, f := range faults {
		for _, protocol := range []string{"http", "https", "h2"} {
			tests.Go(func() { t.Run(name+"/"+protocol, func(t *testing.T) { test(t, protocol, f) }) })
		}
	}
	tests.Wait()
}

func TestStuckBatchDoesNotBlockOtherRequests(t *testing.T) {
	t.Parallel()
	address, _ := serve(t, startEngine(t), server.Config{})
	stuck := make(chan context.Context, 2)
	var writing atomic.Bool
	proxy := newProxy(t, address, func(r *http.Request) bool {
		if r.URL.Path == pbconnect.LockServiceKeepAliveProcedure || isProbe(r) {
			return false
		}
		if !writing.Swap(false) {
			return false
		}
		stuck <- r.Context()
		return true
	})
	proxy.Start()
	c := dial(t, proxy.Listener.Addr().String())
	s := open(t, c, "a", client.SessionTTL(time.Hour))
	l := acquire(t, s, "L")

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var batch context.Context
	for range 2 { // a unary call, and then a batch
		writing.Store(true)
		go c.Write(ctx, "L", "k", "v", l.Token())
		batch = <-stuck
	}
	extended := client.NextExtension(l)
	eventually(t, "a keepalive", func() bool { return isClosed(extended) })
	check(t, l.Release(t.Context()))
	check(t, batch.Err())
	cancel()
	eventually(t, "the abandoned batch to be canceled", func() bool { return batch.Err() != nil })
}
