package server

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestJSONCalls(t *testing.T) {
	h := start(t, Config{})
	a := h.open("a")
	b := h.open("b")
	h.call("Acquire", `{"sessionId": %q, "seq": 2, "lock": "L", "ttl": "600s"}`, a).
		ok(granted, "lease.token=1", "lease.remaining=600s")
	h.call("Acquire", `{"sessionId": %q, "seq": 1, "lock": "L", "noWait": true}`, b).
		ok("status=ACQUIRE_STATUS_LOCKED", "holders.0.session.name=a")
	h.call("Acquire", `{"session_id": %q, "seq": 2, "lock": "L", "poll_timeout": "0s"}`, b).
		ok("status=ACQUIRE_STATUS_QUEUED", "position=1")
	h.call("KeepAlive", `{"sessionId": %q}`, a).ok("leases.0.revoked=false", "lastSeq=2")
	h.call("Renew", `{"sessionId": %q, "lock": "L", "token": 1, "ttl": "900s"}`, a).ok("lease.remaining=900s")
	h.call("GetSession", `{"sessionId": %q}`, b).ok("session.waitingFor=L")
	h.call("GetWaitChain", `{"sessionId": %q}`, b).ok("links.0.lock.holders.0.session.id=" + a)
	h.call("ListLocks", `{"contended": true}`).ok("locks.0.name=L")
	h.call("ListSessions", `{"prefix": "b"}`).ok("sessions.0.info.id=" + b)
	h.call("AdminService/Revoke", `{"lock": "L", "token": 1}`).ok("lease.revoked=true")
	h.call("Release", `{"sessionId": %q, "lock": "L", "token": 1}`, a).ok("released=true")
	h.call("Release", `{"sessionId": %q, "lock": "L", "token": 1}`, a).ok("released=false")
	h.call("Write", `{"lock": "L", "key": "k", "value": "v", "token": 2}`).ok()
	h.call("Read", `{"lock": "L", "key": "k"}`).ok("value=v")
	h.call("Delete", `{"lock": "L", "key": "k", "token": 2}`).ok()
	h.call("Read", `{"lock": "L", "key": "k"}`).ok("value=<nil>")
	h.call("CancelAcquire", `{"sessionId": %q, "seq": 2}`, b).ok("status=ACQUIRE_STATUS_CANCELED")
	h.call("CloseSession", `{"sessionId": %q}`, b).ok()

	h.call("KeepAlive", `{"sessionId": %q}`, b).fails("not_found", "SESSION_NOT_FOUND")
	h.call("Acquire", acquireJSON, a, 1, "L").fails("failed_precondition", "STALE_REQUEST")
	h.call("Delete", `{"lock": "L", "key": "k", "token": 1}`).fails("failed_precondition", "STALE_TOKEN")
	h.call("Renew", `{"sessionId": %q, "lock": "L", "token": 1, "ttl": "1s"}`, a).
		fails("failed_precondition", "LEASE_NOT_FOUND")
	h.call("Acquire", acquireJSON, a, 0, "L").fails("invalid_argument", "INVALID_ARGUMENT").
		has("details.0.debug.field=seq")
	h.call("Watch", `{"afterRevision": 9999}`).fails("out_of_range", "REVISION_OUT_OF_RANGE")
	h.call("AdminService/Backup", `{}`).fails("failed_precondition", "CLUSTER_STATE")
}

func TestAcquireRetryAfterLostResponse(t *testing.T) {
	h := start(t, Config{})
	id := h.hold("L")
	h.call("Acquire", acquireJSON, id, 1, "L").ok(granted, "lease.token=1")
}

func TestRenewAndReleaseWhileWaiting(t *testing.T) {
	h := start(t, Config{})
	holder := h.hold("B")
	id := h.open("job")
	h.call("Acquire", `{"sessionId": %q, "seq": 1, "lock": "A", "ttl": "600s"}`, id).ok(granted)
	poll := async(func() reply { return h.call("Acquire", acquireJSON, id, 2, "B") })
	h.awaitWaiters("B", 1)
	h.call("Renew", `{"sessionId": %q, "lock": "A", "token": 1, "ttl": "900s"}`, id).ok("lease.remaining=900s")
	h.call("Release", `{"sessionId": %q, "lock": "A", "token": 1}`, id).ok("released=true")
	h.call("CloseSession", `{"sessionId": %q}`, holder).ok()
	(<-poll).ok(granted)
}

func TestLongPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := startOn(t, newPipeListener(), Config{})
		h.hold("L")
		id := h.open("waiter")

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := h.post(ctx, "Acquire", fmt.Sprintf(acquireJSON, id, 1, "L")); err == nil {
			t.Fatal("Acquire was not parked")
		}
		synctest.Wait()
		h.call("GetLock", `{"lock": "L"}`).ok("lock.waiterCount=1") // a dropped connection withdraws nothing

		begin := time.Now()
		h.call("Acquire", acquireJSON, id, 1, "L").ok("status=ACQUIRE_STATUS_QUEUED", "position=1")
		if got := time.Since(begin); got != 20*time.Second {
			t.Errorf("poll took %v, want 20s", got)
		}
	})
}

func TestBatch(t *testing.T) { testBatch(t, start(t, Config{Authenticate: byRole}).as("user")) }

func testBatch(t *testing.T, h *harness) {
	holder := h.hold("batch")
	id := h.open("waiter")
	next := h.stream("Batch", `{"requests": [
		{"revoke": {"lock": "batch", "token": 1, "force": true}},
		{"acquire": `+acquireJSON+`},
		{},
		{"keepAlive": {"sessionId": %q}}]}`, id, 1, "batch", holder)
	first := next().ok(
		"items.0.index=0", "items.0.response.error.reason=REASON_PERMISSION_DENIED",
		"items.1.index=2", "items.1.response.error.reason=REASON_INVALID_ARGUMENT",
		"items.2.index=3", "items.2.response.keepAlive.leases.0.token=1",
		"items.3=<nil>")
	if got := first.header.Get("X-Accel-Buffering"); got != "no" {
		t.Errorf("X-Accel-Buffering = %q, want no", got)
	}
	if got := first.header.Get("Content-Type"); got != "application/x-ndjson" {
		t.Errorf("Content-Type = %q, want application/x-ndjson", got)
	}
	h.call("CloseSession", `{"sessionId": %q}`, holder).ok()
	next().ok("items.0.index=1", "items.0.response.acquire.lease.token=2")
	if r := next(); r.body != "" {
		t.Errorf("message after the last response: %s", r.body)
	}

	// The first message is sent even if it is empty, because the client's next batch waits for it.
	late := h.open("late")
	next = h.stream("Batch", `{"requests": [{"acquire": `+acquireJSON+`}]}`, late, 1, "batch")
	next().ok("items=[]")
	h.call("Batch", `{"requests": [{}%s]}`, strings.Repeat(`,{"listLocks": {}}`, maxBatchLargeReads+1)).
		fails("resource_exhausted", "LIMIT_EXCEEDED")
	h.call("Batch", `{}`).ok("items=[]")
	h.call("Batch", `{"requests": [{}%s]}`, strings.Repeat(",{}", maxBatchRequests)).
		fails("resource_exhausted", "LIMIT_EXCEEDED")
}

func TestWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := startOn(t, newPipeListener(), Config{})
		next := h.stream("Watch", `{"prefix": "nightly/"}`)
		next().ok("events=[]", "revision=0")
		h.hold("other")
		h.hold("nightly/a")
		revision := next().ok("events.0.type=EVENT_TYPE_GRANTED", "events.0.lock=nightly/a").get("revision")

		for range 2 * writeTimeout / progressInterval {
			begin := time.Now()
			next().ok("events=[]", "revision="+revision)
			if got := time.Since(begin); got != 10*time.Second {
				t.Fatalf("progress message after %v, want 10s", got)
			}
		}

		h.hold("nightly/b")
		next().ok("events.0.lock=nightly/b")
		resumed := h.stream("Watch", `{"prefix": "nightly/", "afterRevision": %s}`, revision)
		resumed().ok("events.0.lock=nightly/b", "events.1=<nil>")

		check(t, h.engine.Stop(t.Context()))
		if r := next(); r.get("error.reason") == "<nil>" {
			t.Errorf("got %q after the engine stopped, want an error", r.body)
		}
	})
}
