package server

import (
	"context"
	"fmt"
	"net/http"
	"path"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A jsonCall is a method and its request. In a request, and in the fields that a test expects, $a
// and $b stand for the IDs of the sessions a and b.
type jsonCall struct{ method, body string }

// These calls set up the cases of jsonCases.
var (
	aHoldsL   = jsonCall{"Acquire", `{"sessionId": "$a", "seq": 2, "lock": "L", "ttl": "600s"}`}
	aReleases = jsonCall{"Release", `{"sessionId": "$a", "lock": "L", "token": 1}`}
	bTriesL   = jsonCall{"Acquire", `{"sessionId": "$b", "seq": 1, "lock": "L", "noWait": true}`}
	// This request has the schema's own field names, which the server must accept too.
	bWaitsForL  = jsonCall{"Acquire", `{"session_id": "$b", "seq": 2, "lock": "L", "poll_timeout": "0s"}`}
	bCloses     = jsonCall{"CloseSession", `{"sessionId": "$b"}`}
	revoke1     = jsonCall{"AdminService/Revoke", `{"lock": "L", "token": 1}`}
	writeWith2  = jsonCall{"Write", `{"lock": "L", "key": "k", "value": "v", "token": 2}`}
	deleteWith2 = jsonCall{"Delete", `{"lock": "L", "key": "k", "token": 2}`}
	readKey     = jsonCall{"Read", `{"lock": "L", "key": "k"}`}
)

// jsonCases has at least one case for each operation of pb.Request. Each runs on a new server with
// the open sessions a and b. The first lease on a lock has token 1.
var jsonCases = []struct {
	name  string
	given []jsonCall // these must succeed first
	call  jsonCall
	want  []string // fields of the response, as "path=value"
	// If the call must fail, code and reason say how.
	code, reason string
}{
	{
		name: "open a session",
		call: jsonCall{"OpenSession", `{"name": "c"}`},
	},
	{
		name: "acquire a free lock",
		call: aHoldsL,
		want: []string{granted, "lease.token=1", "lease.remaining=600s"},
	},
	{
		name:  "try a held lock",
		given: []jsonCall{aHoldsL},
		call:  bTriesL,
		want:  []string{"status=ACQUIRE_STATUS_LOCKED", "holders.0.session.name=a"},
	},
	{
		name:  "wait after a failed try",
		given: []jsonCall{aHoldsL, bTriesL},
		call:  bWaitsForL,
		want:  []string{"status=ACQUIRE_STATUS_QUEUED", "position=1"},
	},
	{
		name:   "acquire with an old seq",
		given:  []jsonCall{aHoldsL, aReleases},
		call:   jsonCall{"Acquire", `{"sessionId": "$a", "seq": 1, "lock": "L"}`},
		code:   "failed_precondition",
		reason: "STALE_REQUEST",
	},
	{
		name:   "acquire with seq 0",
		call:   jsonCall{"Acquire", `{"sessionId": "$a", "seq": 0, "lock": "L"}`},
		want:   []string{"details.0.debug.field=seq"},
		code:   "invalid_argument",
		reason: "INVALID_ARGUMENT",
	},
	{
		name:  "cancel a request that was granted meanwhile",
		given: []jsonCall{aHoldsL, bWaitsForL, aReleases},
		call:  jsonCall{"CancelAcquire", `{"sessionId": "$b", "seq": 2}`},
		want:  []string{"status=ACQUIRE_STATUS_CANCELED"},
	},
	{
		name:  "keep a holder alive",
		given: []jsonCall{aHoldsL},
		call:  jsonCall{"KeepAlive", `{"sessionId": "$a"}`},
		want:  []string{"leases.0.revoked=false", "lastSeq=2"},
	},
	{
		name: "close a session",
		call: bCloses,
		want: []string{"closed=true"},
	},
	{
		name:   "keep a closed session alive",
		given:  []jsonCall{bCloses},
		call:   jsonCall{"KeepAlive", `{"sessionId": "$b"}`},
		code:   "not_found",
		reason: "SESSION_NOT_FOUND",
	},
	{
		name:  "renew a lease",
		given: []jsonCall{aHoldsL},
		call:  jsonCall{"Renew", `{"sessionId": "$a", "lock": "L", "token": 1, "ttl": "900s"}`},
		want:  []string{"lease.remaining=900s"},
	},
	{
		name:   "renew a released lease",
		given:  []jsonCall{aHoldsL, aReleases},
		call:   jsonCall{"Renew", `{"sessionId": "$a", "lock": "L", "token": 1, "ttl": "1s"}`},
		code:   "failed_precondition",
		reason: "LEASE_NOT_FOUND",
	},
	{
		name:  "release a revoked lease",
		given: []jsonCall{aHoldsL, revoke1},
		call:  aReleases,
		want:  []string{"released=true"},
	},
	{
		name:  "release twice",
		given: []jsonCall{aHoldsL, aReleases},
		call:  aReleases,
		want:  []string{"released=true"},
	},
	{
		name:  "write with the next holder's token",
		given: []jsonCall{aHoldsL, bWaitsForL, aReleases},
		call:  writeWith2,
	},
	{
		name:  "read a written key",
		given: []jsonCall{aHoldsL, bWaitsForL, aReleases, writeWith2},
		call:  readKey,
		want:  []string{"value=v"},
	},
	{
		name:  "delete a key",
		given: []jsonCall{aHoldsL, bWaitsForL, aReleases, writeWith2},
		call:  deleteWith2,
	},
	{
		name:  "read a deleted key",
		given: []jsonCall{aHoldsL, bWaitsForL, aReleases, writeWith2, deleteWith2},
		call:  readKey,
		want:  []string{"value=<nil>"},
	},
	{
		name:   "delete with a stale token",
		given:  []jsonCall{aHoldsL, bWaitsForL, aReleases, writeWith2},
		call:   jsonCall{"Delete", `{"lock": "L", "key": "k", "token": 1}`},
		code:   "failed_precondition",
		reason: "STALE_TOKEN",
	},
	{
		name:  "mark work as done",
		given: []jsonCall{aHoldsL},
		call:  jsonCall{"MarkDone", `{"lock": "L", "once": "today", "token": 1}`},
	},
	{
		name:  "get a contended lock",
		given: []jsonCall{aHoldsL, bWaitsForL},
		call:  jsonCall{"GetLock", `{"lock": "L"}`},
		want:  []string{"lock.holders.0.session.id=$a", "lock.waiters.0.session.id=$b"},
	},
	{
		name:  "get a waiting session",
		given: []jsonCall{aHoldsL, bWaitsForL},
		call:  jsonCall{"GetSession", `{"sessionId": "$b"}`},
		want:  []string{"session.waitingFor=L"},
	},
	{
		name:  "get a wait chain",
		given: []jsonCall{aHoldsL, bWaitsForL},
		call:  jsonCall{"GetWaitChain", `{"sessionId": "$b"}`},
		want:  []string{"links.0.lock.holders.0.session.id=$a"},
	},
	{
		name:  "get the totals",
		given: []jsonCall{aHoldsL, bWaitsForL},
		call:  jsonCall{"GetStats", `{}`},
		want:  []string{"totals.sessions=2", "totals.waiters=1"},
	},
	{
		name:  "list contended locks",
		given: []jsonCall{aHoldsL, bWaitsForL},
		call:  jsonCall{"ListLocks", `{"contended": true}`},
		want:  []string{"locks.0.name=L"},
	},
	{
		name: "list sessions by prefix",
		call: jsonCall{"ListSessions", `{"prefix": "b"}`},
		want: []string{"sessions.0.info.id=$b"},
	},
	{
		name:  "list a lock's events",
		given: []jsonCall{aHoldsL},
		call:  jsonCall{"ListEvents", `{"afterRevision": 0, "prefix": "L"}`},
		want:  []string{"events.0.type=EVENT_TYPE_GRANTED"},
	},
	{
		name:  "list a revocation as a problem",
		given: []jsonCall{aHoldsL, revoke1},
		call:  jsonCall{"ListProblems", `{}`},
		want:  []string{"revocations.0.session.id=$a"},
	},
	{
		name:   "watch after a future revision",
		call:   jsonCall{"Watch", `{"afterRevision": 9999}`},
		code:   "out_of_range",
		reason: "REVISION_OUT_OF_RANGE",
	},
	{
		name:  "revoke a lease",
		given: []jsonCall{aHoldsL},
		call:  revoke1,
		want:  []string{"lease.revoked=true"},
	},
	{
		name:  "revoke a session",
		given: []jsonCall{aHoldsL},
		call:  jsonCall{"AdminService/RevokeSession", `{"sessionId": "$a"}`},
		want:  []string{"leases.0.lock=L", "leases.0.revoked=true"},
	},
	{
		name:  "resize a pool",
		given: []jsonCall{{"Acquire", `{"sessionId": "$a", "seq": 1, "lock": "P", "mode": "MODE_SHARED", "limit": 2}`}},
		call:  jsonCall{"AdminService/Resize", `{"lock": "P", "size": 0, "requirePool": true}`},
		want:  []string{"previousSize=<nil>", "limit=2", "holderCount=1"},
	},
	{
		name:   "resize a lock that is not a pool",
		given:  []jsonCall{aHoldsL},
		call:   jsonCall{"AdminService/Resize", `{"lock": "L", "size": 3, "requirePool": true}`},
		code:   "failed_precondition",
		reason: "NOT_A_POOL",
	},
	{
		name:   "back up an in-memory server",
		call:   jsonCall{"AdminService/Backup", `{}`},
		code:   "failed_precondition",
		reason: "CLUSTER_STATE",
	},
}

func TestJSONCalls(t *testing.T) {
	for _, tt := range jsonCases {
		t.Run(tt.name, func(t *testing.T) {
			h := start(t, Config{})
			ids := strings.NewReplacer("$a", h.open("a"), "$b", h.open("b"))
			send := func(c jsonCall) reply { return h.call(c.method, "%s", ids.Replace(c.body)) }
			for _, c := range tt.given {
				if r := send(c); r.status != http.StatusOK {
					t.Fatalf("setting up with %s %s: status %d: %s", c.method, c.body, r.status, r.body)
				}
			}

			r := send(tt.call)
			if tt.code == "" {
				r.ok()
			} else {
				r.fails(tt.code, tt.reason)
			}
			for _, field := range tt.want {
				r.has(ids.Replace(field))
			}
		})
	}
}

func TestJSONCasesCoverEveryOperation(t *testing.T) {
	succeeds := make(map[string]bool) // by method, without its service
	for _, tt := range jsonCases {
		if tt.code == "" {
			succeeds[path.Base(tt.call.method)] = true
		}
	}
	ops := new(pb.Request).ProtoReflect().Descriptor().Fields()
	for i := range ops.Len() {
		if method := path.Base(pb.Procedure(ops.Get(i))); !succeeds[method] {
			t.Errorf("jsonCases has no successful call of %s; add one", method)
		}
	}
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
