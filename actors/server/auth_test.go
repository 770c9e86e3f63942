package server

import (
	"encoding/base64"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"connectrpc.com/grpcreflect"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// The table in docs/guides/users.md lists every RPC, and the server enforces it.
func TestEveryRPCChecksRole(t *testing.T) {
	// A rule is the minimum role and the prefix that it must cover.
	type rule struct{ role, where string }
	rules := map[protoreflect.Name]rule{
		"GetUser": {"none", "any prefix"},
		"Batch":   {"none", "any prefix"}, // its requests are authorized one by one
	}
	text, err := os.ReadFile("../../docs/guides/users.md")
	check(t, err)
	rows := regexp.MustCompile(`(?m)^\| (\w+) \| (the lock|any prefix|the empty prefix) \|(.*)`)
	for _, row := range rows.FindAllStringSubmatch(string(text), -1) {
		for _, method := range regexp.MustCompile("`(\\w+)`").FindAllStringSubmatch(row[3], -1) {
			rules[protoreflect.Name(method[1])] = rule{role: row[1], where: row[2]}
		}
	}
	h := start(t, Config{Authenticate: byRole})
	for _, file := range []protoreflect.FileDescriptor{pb.File_lkactor_v1_lock_proto, pb.File_lkactor_v1_admin_proto} {
		methods := file.Services().Get(0).Methods()
		for i := range methods.Len() {
			r, ok := rules[methods.Get(i).Name()]
			if !ok {
				t.Fatalf("%s is missing from the roles in docs/guides/users.md", methods.Get(i).Name())
			}
			required, _ := access.ParseRole(r.role)
			testRule(t, h, methods.Get(i), required, r.where)
		}
	}
	h.as("user").call("AdminService/NotYetInvented", `{}`).fails("permission_denied", "PERMISSION_DENIED")
}

func testRule(t *testing.T, h *harness, method protoreflect.MethodDescriptor, required access.Role, where string) {
	name := string(method.Name())
	body := `{}`
	path := string(method.Parent().Name()) + "/" + name
	field := strings.ToLower(name[:1]) + name[1:]
	canBeBatched := new(pb.Request).ProtoReflect().Descriptor().Fields().ByJSONName(field) != nil
	// The lock of ReadHistory is an optional filter, which has its own test.
	if method.Input().Fields().ByName("lock") != nil && name != "ReadHistory" {
		body = `{"lock": "team/L"}`
	}
	h.call(path, "%s", body).fails("unauthenticated", "UNAUTHENTICATED")
	coverage := map[string]bool{"": true, "team/": where != "the empty prefix", "other/": where == "any prefix"}
	for role := range access.RoleAdmin + 1 {
		for prefix, covers := range coverage {
			user := h.as(role.String() + ":" + prefix)
			next := user.stream(path, "%s", body)
			replies := []reply{next()}
			if canBeBatched {
				replies = append(replies, user.call("Batch", `{"requests": [{%q: %s}]}`, field, body).ok())
			}
			for _, r := range replies {
				denied := strings.Contains(r.body, "REASON_PERMISSION_DENIED")
				wantDenied := role < required || !covers
				if denied != wantDenied {
					t.Errorf("%s as %v on %q: status %d: %s", path, role, prefix, r.status, r.body)
				}
			}
		}
	}
}

func TestOnlyProbesAndConsoleArePublic(t *testing.T) {
	metrics := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	h := start(t, Config{Authenticate: byRole, Metrics: metrics})
	for _, c := range []struct {
		key, path string
		want      int
	}{
		{"", "/console/main.js", 200},
		{"", "/console/", 401},
		{"", "/console/../metrics", 401},
		{"", "/", 200},
		{"", "/healthz", 200},
		{"", "/readyz", 200},
		{"", "/unknown", 401},
		{"", "/readyz/../metrics", 401},
		{"", "/metrics", 401},
		{"admin:team/", "/metrics", 403},
		{"viewer", "/metrics", 200},
	} {
		if got := h.as(c.key).getStatus(c.path); got != c.want {
			t.Errorf("GET %s as %q: got %d, want %d", c.path, c.key, got, c.want)
		}
	}
}

func TestConsoleHasStrictPolicy(t *testing.T) {
	h := start(t, Config{})
	resp, err := h.client.Get(h.url())
	check(t, err)
	defer resp.Body.Close()
	policy := resp.Header.Get("Content-Security-Policy")
	for _, want := range []string{
		"default-src 'none';", "script-src 'self';", "frame-ancestors 'none';", "trusted-types 'none'",
	} {
		if !strings.Contains(policy, want) || strings.Contains(policy, "unsafe") {
			t.Errorf("got the policy %q, want %q and nothing unsafe", policy, want)
		}
	}
}

func TestConsoleFilesAreServedWholeAndFresh(t *testing.T) {
	r := httptest.NewRequest("GET", "/console/main.js", nil)
	r.Header.Set("Range", "bytes=0-0")
	w := httptest.NewRecorder()
	start(t, Config{}).serveHTTP(w, r)
	header := w.Header()
	if w.Code != 200 || header.Get("Cache-Control") != "no-cache" || header.Get("X-Content-Type-Options") != "nosniff" {
		t.Errorf("got status %d with %v", w.Code, header)
	}
}

func TestCookieIsNoCredential(t *testing.T) {
	h := start(t, Config{Authenticate: byRole}).with("Cookie", "lkactor_api_key=admin")
	h.call("GetUser", `{}`).fails("unauthenticated", "UNAUTHENTICATED")
}

func TestResponsesAreRedacted(t *testing.T) {
	h := start(t, Config{Authenticate: byRole})
	root := h.as("admin")
	team := h.as("user:team/")
	acquire := func(h *harness, id string, seq int, lock string) reply {
		return h.call("Acquire", `{"sessionId": %q, "seq": %d, "lock": %q, "pollTimeout": "0s"}`, id, seq, lock).ok()
	}
	// mine ─team/a─▶ first ─secret/1─▶ secret-job ─secret/2─▶ last ─team/b─▶ mine
	first := root.open("first")
	hidden := root.open("secret-job")
	last := root.open("last")
	mine := team.open("mine")
	acquire(root, first, 1, "team/a")
	acquire(root, hidden, 1, "secret/1")
	acquire(root, last, 1, "secret/2")
	acquire(team, mine, 1, "team/b")
	acquire(root, first, 2, "secret/1")
	acquire(root, hidden, 2, "secret/2")
	acquire(team, mine, 2, "team/a")
	replies := []reply{
		team.call("GetWaitChain", `{"sessionId": %q}`, mine).
			ok("links.0.lock.holders.0.session.name=first", "links.1.lock.name=(redacted)", "links.2=<nil>"),
		team.call("GetSession", `{"sessionId": %q}`, first).ok("session.waitingFor=(redacted)", "session.leaseCount=1",
			"contended.0.name=team/a", "contended.1=<nil>"),
		team.call("GetStats", `{}`).ok("totals=<nil>", "roots.0.waitingFor=(redacted)", "roots.1=<nil>"),
	}

	acquire(root, last, 2, "team/b")
	expiring := root.open("secret-job")
	root.call("Acquire", `{"sessionId": %q, "seq": 1, "lock": "secret/3", "ttl": "0.001s"}`, expiring).ok()
	eventually(t, "the expiry", func() bool {
		return root.call("ListProblems", `{}`).get("expiries.0.lock") == "secret/3"
	})
	replies = append(replies,
		acquire(team, mine, 2, "team/a").has("cycle.0.lock=team/a", "cycle.1.lock=(redacted)", "cycle.3.lock=team/b"),
		team.call("GetSession", `{"sessionId": %q}`, last).ok("session.waitingFor=team/b", "session.leaseCount=0"),
		team.call("ListLocks", `{"pageSize": 1}`).ok("locks.0.name=team/a", "nextCursor=team/b"),
		team.call("ListLocks", `{"prefix": "sec"}`).ok("locks=[]"),
		team.call("ListSessions", `{"pageSize": 1}`).ok("sessions.0.info.name=mine", "nextCursor="),
		team.call("ListEvents", `{"afterRevision": 0}`).ok("events.0.session.name=mine", "events.1.lock=team/a"),
		team.call("ListEvents", `{"afterRevision": 0, "sessionId": %q}`, hidden).ok("events=[]"),
		team.call("ListProblems", `{}`).ok("deadlocks.0.cycle.1.lock=(redacted)"),
		team.call("ListProblems", `{"lock": "secret/3"}`).ok("expiries=[]"),
		team.call("GetUser", `{}`).ok("name=user:team/", "roles=map[team/:user]", "maxTtl=86400s"),
		team.stream("Watch", `{"afterRevision": 0}`)().ok("events.5.cycle.1.lock=(redacted)"))
	for _, r := range replies {
		if strings.Contains(r.body, "secret") || strings.Contains(r.body, hidden) {
			t.Errorf("the response reveals a hidden lock or session: %s", r.body)
		}
	}
	team.call("GetSession", `{"sessionId": %q}`, hidden).fails("permission_denied", "PERMISSION_DENIED")
	team.call("GetWaitChain", `{"sessionId": %q}`, hidden).fails("permission_denied", "PERMISSION_DENIED")
	root.call("ListEvents", `{"afterRevision": 0, "prefix": "team/"}`).ok("events.4.cycle.1.lock=secret/1")
}

func TestFailedLoginsAreLoggedAtALimitedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		logger := slog.New(slog.NewTextHandler(&log, nil))
		h := startOn(t, newPipeListener(), Config{Authenticate: byRole, Logger: logger})
		for range warningBurst + 20 {
			h.as("hunter2").call("ListLocks", `{}`)
		}
		time.Sleep(warningInterval)
		h.as("hunter2").call("ListLocks", `{}`)
		synctest.Wait()
		got := log.String()
		throttled := strings.Count(got, "login failed") == warningBurst+1 && strings.Contains(got, "suppressed=20")
		if !throttled || strings.Contains(got, "hunter2") {
			t.Errorf("got log:\n%s", got)
		}
	})
}

func TestSessionBelongsToItsUser(t *testing.T) {
	h := start(t, Config{Authenticate: byRole})
	id := h.as("user one").hold("L")
	forged := base64.StdEncoding.EncodeToString([]byte(`{"Name": "user one"}`))
	other := h.as("user two").with("Lkactor-User", forged) // only the members' port reads this header
	other.call("GetLock", `{"lock": "L"}`).ok("lock.holders.0.session.user=user one")
	other.call("CloseSession", `{"sessionId": %q}`, id).fails("permission_denied", "PERMISSION_DENIED")
}

func TestWatchFollowsChangesToItsUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var key atomic.Value // of requests without one
		key.Store("viewer")
		h := startOn(t, newPipeListener(), Config{Authenticate: func(r *http.Request) (*access.User, error) {
			if r.Header.Get("Authorization") == "" {
				r = &http.Request{Header: http.Header{"Authorization": {key.Load().(string)}}}
			}
			return byRole(r)
		}})
		next := h.stream("Watch", `{}`)
		next().ok("events=[]")
		synctest.Wait()
		key.Store("viewer:team/")
		h.as("admin").hold("secret")
		next().ok("events=[]")
		key.Store("removed")
		next().has("error.reason=REASON_UNAUTHENTICATED")
	})
}

func TestRemovedKeyLosesStreamsAndConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var removed atomic.Bool
		l := newPipeListener()
		h := startOn(t, l, Config{Authenticate: func(r *http.Request) (*access.User, error) {
			if removed.Load() {
				return nil, errors.New("invalid API key")
			}
			return byRole(r)
		}}).as("viewer")
		want := func(when string, watches, conns int) {
			t.Helper()
			synctest.Wait()
			usage := h.server.usageOf("viewer")
			gotWatches := usage.watches.Load()
			gotConns := usage.conns.Load()
			if gotWatches != watches || gotConns != conns {
				t.Errorf("%s: %d watches and %d connections, want %d and %d",
					when, gotWatches, gotConns, watches, conns)
			}
		}
		h2 := h.h2c()
		h2.Transport.(*http.Transport).DialContext = l.dial
		stream := grpcreflect.NewClient(h2, h.url(), connect.WithGRPC()).
			NewStream(t.Context(), grpcreflect.WithRequestHeaders(h.header))
		defer stream.Close()
		_, err := stream.ListServices()
		check(t, err)
		time.Sleep(2 * unusedTimeout)
		h.call("ListLocks", `{}`).ok()
		want("with a valid key", 1, 2)

		removed.Store(true)
		h.call("ListLocks", `{}`).fails("unauthenticated", "UNAUTHENTICATED")
		time.Sleep(progressInterval)
		want("after the removal", 0, 1)
		h.client = h2
		for range unusedTimeout/time.Minute + 1 {
			h.getStatus("/readyz")
			time.Sleep(time.Minute)
		}
		want("after only unauthenticated requests", 0, 0)
	})
}

func TestOnlyLoopbackIsAdminWithoutAuthentication(t *testing.T) {
	h := start(t, Config{})
	for address, want := range map[string]int{"127.0.0.1:9": 200, "[::1]:9": 200, "192.0.2.1:9": 403} {
		r := httptest.NewRequest("POST", "http://localhost/lkactor.v1.LockService/GetUser", strings.NewReader("{}"))
		r.Header.Set("Content-Type", "application/json")
		w := httptest.NewRecorder()
		r.RemoteAddr = address
		h.serveHTTP(w, r)
		if w.Code != want {
			t.Errorf("from %s: got %d, want %d", address, w.Code, want)
		}
	}
	for _, header := range []string{"Forwarded", "X-Forwarded-For", "X-Real-IP"} {
		h.with(header, "192.0.2.1").call("ListLocks", `{}`).fails("permission_denied", "PERMISSION_DENIED")
	}
}

func TestHostAndOriginChecks(t *testing.T) {
	h := start(t, Config{})
	h.with("Origin", h.url()).call("ListLocks", `{}`).ok()
	h.with("Origin", "http://evil.example").call("ListLocks", `{}`).fails("permission_denied", "PERMISSION_DENIED")
	h.with("Host", "localhost:7411").call("ListLocks", `{}`).ok()
	h.with("Host", "[::1]").call("ListLocks", `{}`).ok()
	for _, host := range []string{"evil.example", "localhost.evil.example", "evil-localhost:7411"} {
		h.with("Host", host).call("ListLocks", `{}`).fails("permission_denied", "PERMISSION_DENIED")
	}

	h = start(t, Config{Authenticate: byRole}).as("admin")
	h.with("Host", "locks.example").call("ListLocks", `{}`).ok()
	h.with("Origin", "http://proxy.example").call("ListLocks", `{}`).ok()
	h.with("Sec-Fetch-Site", "same-site").call("ListLocks", `{}`).fails("permission_denied", "PERMISSION_DENIED")
	// A browser sends these to another origin without a preflight.
	for _, simple := range []string{
		"text/plain; application/json", "multipart/form-data", "application/x-www-form-urlencoded",
	} {
		h.with("Content-Type", simple).call("ListLocks", `{}`).fails("invalid_argument", "INVALID_ARGUMENT")
	}
}

func TestNilUserIsUnauthenticated(t *testing.T) {
	h := start(t, Config{Authenticate: func(*http.Request) (*access.User, error) { return nil, nil }})
	h.call("ListLocks", `{}`).fails("unauthenticated", "UNAUTHENTICATED")
}

func TestAuthenticationErrorOverridesTheUser(t *testing.T) {
	h := start(t, Config{Authenticate: func(*http.Request) (*access.User, error) {
		return access.Local(), errors.New("expired")
	}})
	h.call("ListLocks", `{}`).fails("unauthenticated", "UNAUTHENTICATED").has("message=expired")
}

func TestEngineSuppliesTheLimitsThatAUserLacks(t *testing.T) {
	config := Config{Authenticate: func(*http.Request) (*access.User, error) { return &access.User{Name: "etl"}, nil }}
	h := startWith(t, listen(t), config, actors.Config{Quota: access.Quota{MaxTTL: time.Minute}})
	h.call("GetUser", `{}`).ok("maxTtl=60s")
}
