//go:build integration

package server

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/server/internal/memory"
	"github.com/leasekeeper/lkactor/sequencer/access"
)

// Forwarded calls bypass the leader's server, so these tests repeat those of limits_test.go through
// a follower. A cluster needs real time, which rules out synctest.Wait.

// slowClients are unbuffered connections to a server that the test does not read to the end.
type slowClients struct {
	h        *harness
	listener *pipeListener
	conns    []net.Conn
}

func (h *harness) slowClients() *slowClients {
	l := newPipeListener()
	go h.serve(l)
	return &slowClients{h: h, listener: l}
}

// send writes text to a new connection.
func (s *slowClients) send(text string) net.Conn {
	conn, _ := s.listener.dial(context.Background(), "", "")
	s.conns = append(s.conns, conn)
	go io.WriteString(conn, text)
	return conn
}

// call makes a call as "user", and reads only the first byte of the response.
func (s *slowClients) call(method, body string) {
	s.h.t.Helper()
	conn := s.send(rawCall("user", method, len(body), body))
	_, err := conn.Read(make([]byte, 1))
	check(s.h.t, err)
}

// close closes the connections, and checks that the server frees what "user" has used.
func (s *slowClients) close() {
	s.h.t.Helper()
	for _, conn := range s.conns {
		conn.Close()
	}
	calls := &s.h.server.usageOf("user").calls
	eventually(s.h.t, "the end of the calls", func() bool {
		return calls[regularCall].Load() == 0 && calls[mixedCall].Load() == 0
	})
	s.h.checkIdle("user")
}

// withQuota is like byRole, but gives the user named "user" a quota.
func withQuota(quota access.Quota) Config {
	return Config{Authenticate: func(r *http.Request) (*access.User, error) {
		user, err := byRole(r)
		if err == nil && user.Name == "user" {
			user.Quota = quota
		}
		return user, err
	}}
}

func TestSlowUserFillsOnlyOwnBuffersOnAFollower(t *testing.T) {
	const read = `{"lock": "L", "key": "k"}`
	write := fmt.Sprintf(`{"lock": "L", "key": "k", "token": 1, "value": %q}`, strings.Repeat("v", 64<<10))
	a, b, _ := startCluster(t)
	h := b.as("user")
	id := h.hold("L")
	h.retry("Write", "%s", write).ok()
	slow := h.slowClients()
	for range memory.MinLimit / (64 << 10) {
		slow.call("Read", read)
	}

	h.retry("Write", "%s", write).exceeds("buffered_bytes")
	h.retry("Read", read).exceeds("buffered_bytes")
	keepAlives := strings.Repeat(fmt.Sprintf(`, {"keepAlive": {"sessionId": %q}}`, id), 500)
	h.call("Batch", `{"requests": [{"openSession": {"name": "x"}} %s]}`, keepAlives).
		ok("items.0.response.error.field=buffered_bytes", "items.500.response.keepAlive.leases.0.lock=L")
	h.as("user two").retry("Write", "%s", write).ok()
	h.as("user two").retry("Read", read).ok()
	a.as("user").retry("Read", read).ok() // the leader holds nothing for the slow clients
	slow.close()
}

func TestUnreadJSONLeavesReservedBuffersFreeOnAFollower(t *testing.T) {
	_, b, _ := startCluster(t)
	h := b.as("user")
	id := h.hold(strings.Repeat("L", 1000))
	h.hold("store")
	escaped := strings.Repeat(`\u0001`, 64<<10)
	h.retry("Write", `{"lock": "store", "key": "k", "token": 1, "value": "%s"}`, escaped).ok()
	slow := h.slowClients()
	slow.call("Batch", batchOf(`{"read": {"lock": "store", "key": "k"}}`, 22))

	h.retry("Read", `{"lock": "store", "key": "k"}`).exceeds("buffered_bytes")
	keepAlives := batchOf(fmt.Sprintf(`{"keepAlive": {"sessionId": %q}}`, id), 500)
	h.call("Batch", "%s", keepAlives).ok("items.499.response.keepAlive.leases.0.token=1")

	// The reserve is bounded too.
	for range memory.MinLimit / (500 * 1000) {
		slow.call("Batch", keepAlives)
	}
	h.call("Batch", "%s", keepAlives).exceeds("buffered_bytes")
	slow.close()
}

func TestBatchResponseIsBoundedOnAFollower(t *testing.T) {
	_, b, _ := startCluster(t)
	b.hold("L")
	b.retry("Write", `{"lock": "L", "key": "k", "token": 1, "value": %q}`, strings.Repeat("v", 64<<10)).ok()
	r := b.call("Batch", "%s", batchOf(`{"read": {"lock": "L", "key": "k"}}`, 200))
	r.ok("items.199.response.error.field=buffered_bytes")
	if len(r.body) > memory.MaxResponseBytes+(100<<10) {
		t.Errorf("got %d bytes", len(r.body))
	}
}

func TestCallsAndWatchesAreBoundedOnAFollower(t *testing.T) {
	_, b, _ := startClusterWith(t, withQuota(access.Quota{Sessions: 1, Watches: 1, InFlight: 1}))
	h := b.as("user")
	id := h.hold("L")
	slow := h.slowClients()
	slow.call("Watch", "{}")
	h.call("Watch", `{}`).exceeds("watches")
	slow.send(rawCall("user", "ListLocks", 2, "{"))
	calls := &h.server.usageOf("user").calls[regularCall]
	eventually(t, "two slow calls", func() bool { return calls.Load() == 2 })
	h.call("ListLocks", `{}`).exceeds("calls")
	h.retry("KeepAlive", `{"sessionId": %q}`, id).ok()
	h.as("user two").retry("ListLocks", `{}`).ok()
	slow.close()
}

func TestQuotaSpansAllMembers(t *testing.T) {
	a, b, c := startClusterWith(t, withQuota(access.Quota{Sessions: 1, Watches: 1}))
	b.as("user").hold("L")
	for _, member := range []*harness{a, b, c} {
		member.as("user").retry("OpenSession", `{"name": "second"}`).exceeds("sessions")
	}

	// A poll counts on the leader for as long as its client waits.
	const poll = `{"prefix": "idle/", "pollTimeout": %q}`
	pollIsRejected := func() bool {
		r := c.as("user").retry("ListEvents", poll, "0.001s")
		return r.get("details.0.debug.field") == "watches"
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() {
		for ctx.Err() == nil { // the other poll may be in the way
			if resp, err := b.as("user").post(ctx, "ListEvents", fmt.Sprintf(poll, "30s")); err == nil {
				resp.Body.Close()
			}
		}
	}()
	eventually(t, "the limit", pollIsRejected)
	cancel()
	begin := time.Now()
	eventually(t, "the end of the poll", func() bool { return !pollIsRejected() })
	if took := time.Since(begin); took > 15*time.Second {
		t.Errorf("an abandoned poll counted for %v", took)
	}
}
