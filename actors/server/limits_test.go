package server

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"connectrpc.com/grpcreflect"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/server/internal/memory"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

// rawCall returns the text of an HTTP/1.1 call that announces a body of the given length.
func rawCall(key, method string, length int, body string) string {
	return fmt.Sprintf("POST /lkactor.v1.LockService/%s HTTP/1.1\r\nHost: localhost\r\nAuthorization: %s\r\n"+
		"Content-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", method, key, length, body)
}

// send writes text to a new connection, and waits until the server has handled it.
func (l *pipeListener) send(text string) net.Conn {
	conn, _ := l.dial(context.Background(), "", "")
	go io.WriteString(conn, text)
	synctest.Wait()
	return conn
}

// isClosed reports whether the server has closed a connection from a pipeListener.
func isClosed(conn net.Conn) bool {
	synctest.Wait()
	return conn.SetDeadline(time.Time{}) != nil // on a pipe, this fails once either end is closed
}

func (r reply) exceeds(limit string) {
	r.t.Helper()
	r.fails("resource_exhausted", "LIMIT_EXCEEDED").has("details.0.debug.field=" + limit)
}

// checkIdle checks that the usage of a user without calls in progress shows no resources in use.
func (h *harness) checkIdle(user string) {
	h.t.Helper()
	usage := h.server.usageOf(user)
	for name, n := range map[string]int{
		"regular calls":  usage.calls[regularCall].Load(),
		"mixed calls":    usage.calls[mixedCall].Load(),
		"watches":        usage.watches.Load(),
		"shared bytes":   usage.memory.Shared.Load(),
		"reserved bytes": usage.memory.Reserve.Load(),
	} {
		if n != 0 {
			h.t.Errorf("%s: got %d, want 0", name, n)
		}
	}
}

func TestAnonymousConnectionsTimeOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newPipeListener()
		startOn(t, l, Config{Authenticate: byRole})
		conns := map[string]net.Conn{
			"silent":        l.send(""),
			"slow body":     l.send(rawCall("wrong", "ListLocks", 100, "{")),
			"after a probe": l.send("GET /readyz HTTP/1.1\r\nHost: localhost\r\n\r\n"),
			"authenticated": l.send(rawCall("viewer", "ListLocks", 2, "{}")),
		}
		for _, conn := range conns {
			go io.Copy(io.Discard, conn)
		}
		time.Sleep(anonymousTimeout)
		for name, conn := range conns {
			want := name != "authenticated"
			if got := isClosed(conn); got != want {
				t.Errorf("%s: closed is %v", name, got)
			}
		}
		time.Sleep(time.Second) // net/http lingers after an unread body
	})
}

func TestAnonymousConnectionsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newPipeListener()
		h := startOn(t, l, Config{Authenticate: byRole})
		user := l.send(rawCall("viewer", "Watch", 2, "{}"))
		oldest := l.send("")
		for range maxAnonymousConns {
			l.send("")
		}
		if !isClosed(oldest) || isClosed(user) {
			t.Error("a new connection must replace the oldest anonymous one")
		}
		h.as("user").hold("L")
	})
}

func TestClosedConnectionsAreForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newPipeListener()
		cs := startOn(t, l, Config{}).server.conns
		l.send("").Close()
		synctest.Wait()
		if len(cs.open) > 0 || cs.anonymous.Len() > 0 {
			t.Errorf("%d connections are tracked, and %d count as anonymous", len(cs.open), cs.anonymous.Len())
		}
	})
}

// stalledStreams returns HTTP/2 frames for maxStreams GET requests with a flow-control window of 0.
func stalledStreams(key, path string) string {
	const (
		preface        = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
		settingsHeader = "\x00\x00\x06\x04\x00\x00\x00\x00\x00"
		zeroWindow     = "\x00\x04\x00\x00\x00\x00"

		headersType         = 1
		endStreamAndHeaders = 5
	)
	frames := []byte(preface + settingsHeader + zeroWindow)
	var block []byte
	for _, h := range [][2]string{{":method", "GET"}, {":scheme", "http"}, {":path", path}, {"authorization", key}} {
		// An HPACK literal is a zero byte, and then the name and the value, each after its length.
		block = fmt.Appendf(block, "\x00%c%s%c%s", len(h[0]), h[0], len(h[1]), h[1])
	}
	for i := range byte(maxStreams) {
		streamID := 2*i + 1
		frames = append(frames, 0, 0, byte(len(block)), headersType, endStreamAndHeaders, 0, 0, 0, streamID)
		frames = append(frames, block...)
	}
	return string(frames)
}

func TestSlowUserFillsOnlyOwnBuffers(t *testing.T) {
	const read = `{"lock": "L", "key": "k"}`
	write := fmt.Sprintf(`{"lock": "L", "key": "k", "token": 1, "value": %q}`, strings.Repeat("v", 64<<10))
	for _, slow := range []string{rawCall("user", "Write", len(write), "{"), rawCall("user", "Read", len(read), read)} {
		synctest.Test(t, func(t *testing.T) {
			l := newPipeListener()
			h := startOn(t, l, Config{Authenticate: byRole}).as("user")
			id := h.hold("L")
			h.call("Write", "%s", write).ok()
			for range memory.MinLimit / (64 << 10) {
				l.send(slow)
			}
			h.call("Write", "%s", write).exceeds("buffered_bytes")
			h.call("Read", read).exceeds("buffered_bytes")
			keepAlives := strings.Repeat(fmt.Sprintf(`, {"keepAlive": {"sessionId": %q}}`, id), 500)
			h.call("Batch", `{"requests": [{"openSession": {"name": "x"}} %s]}`, keepAlives).
				ok("items.0.response.error.field=buffered_bytes", "items.500.response.keepAlive.leases.0.lock=L")
			h.as("user two").call("Write", "%s", write).ok()
			h.as("user two").call("Read", read).ok()

			time.Sleep(2 * writeTimeout)
			h.checkIdle("user")
		})
	}
}

// batchOf returns a batch of n copies of a request, in JSON.
func batchOf(request string, n int) string {
	return `{"requests": [` + strings.Repeat(request+",", n-1) + request + `]}`
}

// JSON escaping makes the unread response six times larger than the space reserved for it.
func TestUnreadJSONLeavesReservedBuffersFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newPipeListener()
		h := startOn(t, l, Config{Authenticate: byRole}).as("user")
		id := h.hold(strings.Repeat("L", 1000))
		h.hold("store")
		escaped := strings.Repeat(`\u0001`, 64<<10)
		h.call("Write", `{"lock": "store", "key": "k", "token": 1, "value": "%s"}`, escaped).ok()
		reads := batchOf(`{"read": {"lock": "store", "key": "k"}}`, 22)
		l.send(rawCall("user", "Batch", len(reads), reads))

		h.call("Read", `{"lock": "store", "key": "k"}`).exceeds("buffered_bytes")
		keepAlives := batchOf(fmt.Sprintf(`{"keepAlive": {"sessionId": %q}}`, id), 500)
		h.call("Batch", "%s", keepAlives).ok("items.499.response.keepAlive.leases.0.token=1")

		// The reserve is bounded too.
		for range memory.MinLimit / (500 * 1000) {
			l.send(rawCall("user", "Batch", len(keepAlives), keepAlives))
		}
		h.call("Batch", "%s", keepAlives).exceeds("buffered_bytes")
		time.Sleep(2 * writeTimeout)
		h.checkIdle("user")
	})
}

func TestBatchResponseIsBounded(t *testing.T) {
	h := start(t, Config{})
	h.hold("L")
	h.call("Write", `{"lock": "L", "key": "k", "token": 1, "value": %q}`, strings.Repeat("v", 64<<10)).ok()
	r := h.call("Batch", `{"requests": [{}%s]}`, strings.Repeat(`, {"read": {"lock": "L", "key": "k"}}`, 200))
	r.ok("items.200.response.error.field=buffered_bytes")
	if len(r.body) > memory.MaxResponseBytes+(100<<10) {
		t.Errorf("got %d bytes", len(r.body))
	}
}

func TestLongBatchIsNotDecoded(t *testing.T) {
	const emptyRequest = "\x0a\x00" // in binary: field 1, with length 0
	items := strings.Repeat("{},", maxBatchRequests) + "{}"
	for data, unmarshal := range map[string]func([]byte, proto.Message) error{
		strings.Repeat(emptyRequest, maxBatchRequests+1): unmarshalBinary,
		`{"requests": [` + items + `], "requests": []}`:  unmarshalJSON,
		`{"requests": [` + items:                         unmarshalJSON,
	} {
		batch := new(pb.BatchRequest)
		if err := unmarshal([]byte(data), batch); err == nil || len(batch.Requests) > 0 {
			t.Errorf("%.20q: decoded %d requests, with error %v", data, len(batch.Requests), err)
		}
	}
}

func TestCallsAndWatchesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newPipeListener()
		h := startOn(t, l, Config{Authenticate: func(r *http.Request) (*access.User, error) {
			user, err := byRole(r)
			user.Quota = access.Quota{Sessions: 1, Watches: 1, InFlight: 1}
			return user, err
		}}).as("user")
		id := h.hold("L")
		l.send(rawCall("user", "Watch", 2, "{}"))
		h.call("Watch", `{}`).exceeds("watches")
		l.send(rawCall("user", "ListLocks", 2, "{"))
		h.call("ListLocks", `{}`).exceeds("calls")
		for range 3 {
			l.send(rawCall("user", "Acquire", 2, "{"))
		}
		h.call("Acquire", `{}`).exceeds("calls")
		h.call("KeepAlive", `{"sessionId": %q}`, id).ok()
		h.as("user two").call("ListLocks", `{}`).ok()

		extra := l.send(rawCall("user", "KeepAlive", 2, "{}"))
		go io.Copy(io.Discard, extra)
		if !isClosed(extra) {
			t.Error("a connection over the user's limit stays open")
		}
		time.Sleep(2 * writeTimeout)
		h.checkIdle("user")
	})
}

func TestRejectionsSlowDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := startOn(t, newPipeListener(), Config{Authenticate: func(r *http.Request) (*access.User, error) {
			user, err := byRole(r)
			user.Quota.Sessions = 1
			return user, err
		}}).as("user")
		id := h.hold("L")
		begin := time.Now()
		for range 3 * rejectionRate {
			h.call("OpenSession", `{"name": "second"}`).exceeds("sessions")
			h.call("KeepAlive", `{"sessionId": %q}`, id).ok()
		}
		if got := time.Since(begin).Round(time.Millisecond); got != 2*time.Second {
			t.Errorf("the calls took %v, want 2s after the initial burst", got)
		}

		dial := h.client.Transport.(*http.Transport).DialContext
		h.client = h.h2c()
		begin = time.Now()
		h.client.Transport.(*http.Transport).DialContext = dial
		h.call("Write", "%s", strings.Repeat(" ", memory.MaxRequestBytes+1)).exceeds("request_bytes")
		if got := time.Since(begin); got != 0 {
			t.Errorf("an unread body blocked its HTTP/2 connection for %v", got)
		}
	})
}

func TestLimitsAreInclusive(t *testing.T) {
	h := start(t, Config{})
	h.call("Batch", "%s", batchOf(`{}`, maxBatchRequests)).ok(fmt.Sprintf("items.%d.index=%[1]d", maxBatchRequests-1))
	h.call("Batch", "%s", batchOf(`{}`, maxBatchRequests+1)).exceeds("batch_requests")
	h.call("Batch", "%s", batchOf(`{"listLocks": {}}`, maxBatchLargeReads)).ok()
	h.call("Batch", "%s", batchOf(`{"getLock": {}}`, maxBatchLargeReads+1)).exceeds("batch_list_and_get_requests")
	check(t, unmarshalBinary(bytes.Repeat([]byte("\x0a\x00"), maxBatchRequests), new(pb.BatchRequest)))

	if r := h.with("X-Padding", strings.Repeat("x", 2*maxHeaderBytes)).call("ListLocks", `{}`); r.status == 200 {
		t.Error("oversized headers were accepted")
	}
	for size, want := range map[int]int{memory.MaxRequestBytes: 200, memory.MaxRequestBytes + 1: 429} {
		// Without a Content-Length, the size is known only at the end.
		body := iotest.DataErrReader(strings.NewReader("{}" + strings.Repeat(" ", size-2)))
		r := httptest.NewRequest("POST", "http://localhost"+pbconnect.LockServiceBatchProcedure, body)
		r.RemoteAddr = "127.0.0.1:9"
		r.Header.Set("Content-Type", jsonType)
		w := httptest.NewRecorder()
		h.serveHTTP(w, r)
		if w.Code != want {
			t.Errorf("a body of %d bytes: got status %d, want %d", size, w.Code, want)
		}
	}
}

func TestFullBuffersAdmitOnlySmallAndReservedCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := startOn(t, newPipeListener(), Config{Authenticate: byRole}).as("user")
		id := h.hold("L")
		unread := h.server.usageOf("user").memory.NewBuffer(access.Quota{})
		padding := strings.Repeat(" ", memory.SmallBytes)
		unread.AddEncoded(memory.MinLimit - 1)
		h.call("Write", writeJSON+"%s", padding).ok() // it fills the buffers itself
		synctest.Wait()
		unread.AddEncoded(memory.MinLimit)
		h.call("Write", writeJSON).ok()
		h.call("Write", writeJSON+"%s", padding).exceeds("buffered_bytes")
		h.call("KeepAlive", `{"sessionId": %q}%s`, id, padding).ok()
		h.call("KeepAlive", `{}%s`, strings.Repeat(" ", memory.MaxReservedBodyBytes)).exceeds("buffered_bytes")
		h.call("Batch", "%s", batchOf(`{}`, memory.SmallBytes/memory.ItemBytes)).exceeds("buffered_bytes")
		acquire := `{"acquire": ` + fmt.Sprintf(acquireJSON, id, 1, "L") + `}`
		h.call("Batch", "%s", batchOf(acquire, memory.SmallBytes/memory.ItemBytes)).
			ok("items.0.response.acquire.lease.token=1")
		unread.Release()
		synctest.Wait()
		h.checkIdle("user")
	})
}

func TestParkedCallUsesNoBuffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := startOn(t, newPipeListener(), Config{Authenticate: byRole}).as("user")
		h.hold("L")
		go h.call("Acquire", acquireJSON, h.open("waiter"), 1, "L")
		synctest.Wait()
		if n := h.server.usageOf("user").memory.Shared.Load(); n != 0 {
			t.Errorf("the call occupies %d bytes", n)
		}
	})
}

func TestLargeMessagesDelayNoSmallOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := startOn(t, newPipeListener(), Config{Authenticate: byRole}).as("user")
		h.hold("L")
		write := fmt.Sprintf(`{"lock": "L", "key": "k", "token": 1, "value": %q}`, strings.Repeat("v", memory.SmallBytes))
		h.call("Write", "%s", write).ok()
		usage := h.server.usageOf("user")
		for range cap(usage.largeCodecs) {
			go usage.withCodec(memory.SmallBytes+1, func() { time.Sleep(time.Second) })
		}
		synctest.Wait()

		began := time.Now()
		var calls sync.WaitGroup
		for _, c := range []struct {
			user, method, body string
			want               time.Duration
		}{
			{"user", "Write", write, time.Second},
			{"user", "Read", `{"lock": "L", "key": "k"}`, time.Second},
			{"user", "GetUser", `{}`, 0},
			{"user two", "Write", write, 0},
		} {
			calls.Go(func() {
				r := h.as(c.user).call(c.method, "%s", c.body)
				if took := time.Since(began); r.status != 200 || took != c.want {
					t.Errorf("%s as %s: status %d after %v, want %v", c.method, c.user, r.status, took, c.want)
				}
			})
		}
		calls.Wait()
	})
}

func TestEachClassOfCallsHasItsOwnLimit(t *testing.T) {
	quota := access.UserQuota()
	regular := quota.InFlight + quota.Watches
	synctest.Test(t, func(t *testing.T) {
		h := startOn(t, newPipeListener(), Config{Authenticate: byRole}).as("user")
		usage := h.server.usageOf("user")
		for _, c := range []struct {
			class   callClass
			limit   int
			methods []string
		}{
			{regularCall, regular, []string{"OpenSession", "Write", "GetUser"}},
			{mixedCall, regular + quota.Sessions, []string{"Acquire", "Batch"}},
			{reservedCall, regular, []string{"KeepAlive", "Renew", "Release", "CancelAcquire", "CloseSession"}},
		} {
			for _, method := range c.methods {
				usage.calls[c.class].Add(c.limit - 1)
				h.call(method, `{"unknown": 1}`).fails("invalid_argument", "INVALID_ARGUMENT")
				synctest.Wait()
				usage.calls[c.class].Add(1)
				h.call(method, `{}`).exceeds("calls")
				synctest.Wait()
				usage.calls[c.class].Add(-c.limit)
			}
		}

		usage.calls[regularCall].Add(regular)
		usage.excessCalls.Add(maxExcessCalls - 1)
		h.call("GetUser", `{}`).exceeds("calls")
		synctest.Wait()
		usage.excessCalls.Add(1)
		if r := h.call("GetUser", `{}`); r.status != 0 {
			t.Errorf("got %s, want a reset", r.body)
		}
	})
}

func TestReflectionCountsAsAWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newPipeListener()
		var log strings.Builder
		h := startWith(t, l, Config{}, actors.Config{
			Quota:  access.Quota{Watches: 1},
			Logger: slog.New(slog.NewTextHandler(&log, nil)),
		})
		h.stream("Watch", `{}`)().ok()
		h2 := h.h2c()
		h2.Transport.(*http.Transport).DialContext = l.dial
		stream := grpcreflect.NewClient(h2, h.url(), connect.WithGRPC()).NewStream(t.Context())
		defer stream.Close()
		if _, err := stream.ListServices(); connect.CodeOf(err) != connect.CodeResourceExhausted {
			t.Errorf("got %v, want the limit of watches", err)
		}
		h.stop()
		synctest.Wait()
		if !strings.Contains(log.String(), "watches") {
			t.Errorf("the engine has not logged the rejection:\n%s", &log)
		}
	})
}

func TestAnonymousStreamsAreBounded(t *testing.T) {
	for _, c := range []struct {
		name          string
		free          int // of maxAnonymousStreams
		authenticated bool
		wantClosed    bool
	}{
		{"at the limit", maxStreams - 1, false, false},
		{"beyond it", maxStreams - 2, false, true},
		{"beyond it, behind a proxy", 0, true, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := newPipeListener()
			cs := startOn(t, l, Config{Authenticate: byRole}).server.conns
			cs.streams.Add(maxAnonymousStreams - c.free)
			client := l.send("")
			if c.authenticated {
				check(t, cs.adopt(cs.anonymous.Front().Value.(*conn), new(userUsage), 1))
			}
			go io.Copy(io.Discard, client)
			go io.WriteString(client, stalledStreams("", "/"))
			if got := isClosed(client); got != c.wantClosed {
				t.Errorf("%s: closed is %v", c.name, got)
			}
			client.Close()
			synctest.Wait()
			if free := maxAnonymousStreams - cs.streams.Load(); free != c.free {
				t.Errorf("%s: %d streams are free afterwards, want %d", c.name, free, c.free)
			}
		})
	}
}

func TestSilentConnectionsAreClosed(t *testing.T) {
	for _, c := range []struct {
		name, text string
		want       time.Duration
	}{
		{"an incomplete request", rawCall("viewer", "ListLocks", 2, "{"), readTimeout},
		{"no further request", rawCall("viewer", "ListLocks", 2, "{}"), idleTimeout},
		{"no response to a ping", stalledStreams("viewer", "/unknown"), 2 * pingTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := newPipeListener()
			startOn(t, l, Config{Authenticate: byRole})
			began := time.Now()
			io.Copy(io.Discard, l.send(c.text))
			if got := time.Since(began).Truncate(time.Second); got != c.want {
				t.Errorf("%s: closed after %v, want %v", c.name, got, c.want)
			}
		})
	}
}

// FuzzRequests sends a batch, in JSON or binary, as a user who has no role on the lock "secret".
func FuzzRequests(f *testing.F) {
	const placeholder = "SSSSSSSS-SSSS-SSSS-SSSS-SSSSSSSSSSSS" // for the ID of the user's session
	for _, request := range []string{
		`"openSession": {"name": "a", "ttl": "1s", "metadata": {"k": "v"}}`,
		`"acquire": {"sessionId": "$", "seq": 2, "lock": "team/M", "mode": "MODE_SHARED", "limit": 2}`,
		`"cancelAcquire": {"sessionId": "$", "seq": 1}}, {"keepAlive": {"sessionId": "$"}`,
		`"write": {"lock": "team/L", "key": "k", "value": "v", "token": 1}`,
		`"release": {"sessionId": "$", "lock": "secret", "token": 1}`,
		`"revoke": {"lock": "secret", "token": 1, "force": true}`,
		`"listSessions": {"cursor": "1/a"}}, {"listLocks": {"pageSize": 1}`,
		`"listEvents": {"afterRevision": 0, "pollTimeout": "1s"}`,
	} {
		text := []byte(`{"requests": [{` + strings.ReplaceAll(request, "$", placeholder) + `}]}`)
		batch := new(pb.BatchRequest)
		check(f, protojson.Unmarshal(text, batch))
		encoded, _ := proto.Marshal(batch)
		f.Add(text, true)
		f.Add(encoded, false)
	}
	f.Fuzz(func(t *testing.T, body []byte, json bool) {
		synctest.Test(t, func(t *testing.T) {
			const user = "admin:team/"
			h := startOn(t, newPipeListener(), Config{Authenticate: byRole})
			victim := h.as("user").hold("secret")
			session := h.as(user).hold("team/L")
			body := bytes.ReplaceAll(body, []byte(placeholder), []byte(session))
			contentType := jsonType
			if !json {
				const noFlags = 0
				envelope := binary.BigEndian.AppendUint32([]byte{noFlags}, uint32(len(body)))
				body = append(envelope, body...)
				contentType = "application/connect+proto"
			}

			r := httptest.NewRequest("POST", pbconnect.LockServiceBatchProcedure, bytes.NewReader(body))
			w := httptest.NewRecorder()
			r.Header = http.Header{"Authorization": {user}, "Content-Type": {contentType}}
			h.serveHTTP(w, r)
			if w.Code >= 500 || strings.Contains(w.Body.String(), victim) {
				t.Errorf("status %d: %q", w.Code, w.Body)
			}
			h.as("user").call("KeepAlive", `{"sessionId": %q}`, victim).
				ok("leases.0.lock=secret", "leases.0.revoked=false")
			synctest.Wait()
			h.checkIdle(user)
		})
	})
}
