package clientactor

import (
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// handle returns the response to a request that must be valid.
func handle[T any](t *testing.T, c *ClientState, request any) T {
	t.Helper()
	response, err := c.Handle(request, new(Response))
	if err != nil {
		t.Fatalf("%T: %v", request, err)
	}
	return response.(T)
}

// restored returns a session that holds two locks, of which one is revoked, and awaits a third.
func restored() *Load {
	return &Load{
		Session: &SessionState{TTL: 100, Last: LastAcquire{Seq: 3, Claims: claims("queued"), Lock: "queued", Status: Queued}},
		Leases:  []lease.Entry{{Lock: "revoked", Token: 1, Revoked: true}, {Lock: "held", Token: 1}},
		Waiting: "queued",
	}
}

func claims(locks ...string) (claims []lease.Claim) {
	for _, lock := range locks {
		claims = append(claims, lease.Claim{Lock: lock})
	}
	return claims
}

const restoredState = " seq=3 QUEUED deadline=0 holds=held holds=revoked(revoked) awaits=queued"

func event(t lease.EventType, lock string) *Notify {
	return &Notify{Event: lease.Event{Type: t, Entry: lease.Entry{Lock: lock, Token: 1}}}
}

func TestLoadRestoresASession(t *testing.T) {
	var c ClientState
	handle[*Response](t, &c, restored())
	if got := describe(t, &c); got != restoredState {
		t.Errorf("got%s, want%s", got, restoredState)
	}
	for _, query := range []*ListLeases{{Limit: 9, SkipRevoked: true}, {Limit: 1}} {
		if got := handle[[]lease.Entry](t, &c, query); len(got) != 1 || got[0].Lock != "held" {
			t.Errorf("%+v: got %v, want only the lease on held", query, got)
		}
	}
	if got := handle[*lease.Entry](t, &c, &GetLease{Lock: "queued"}); got != nil {
		t.Errorf("got lease %v on a lock that the client only awaits", got)
	}
}

func TestRenewalUpdatesTheLease(t *testing.T) {
	var c ClientState
	handle[*Response](t, &c, restored())
	renewed := event(lease.EventRenewed, "held")
	renewed.Event.Deadline = 500
	handle[*Response](t, &c, renewed)
	if got := handle[*lease.Entry](t, &c, &GetLease{Lock: "held"}); got == nil || got.Deadline != 500 {
		t.Errorf("got lease %+v, want the deadline 500", got)
	}
}

func TestLoadRejectsContradictions(t *testing.T) {
	corruptions := map[string]func(*Load){
		"two leases on one lock":        func(l *Load) { l.Leases[0].Lock = "held" },
		"a lease on the awaited lock":   func(l *Load) { l.Leases[0].Lock = "queued" },
		"a lease without a token":       func(l *Load) { l.Leases[0].Token = 0 },
		"a request that is not last":    func(l *Load) { l.Waiting = "other" },
		"a queued acquire without wait": func(l *Load) { l.Waiting = "" },
		"locks out of order":            func(l *Load) { l.Session.Last.Claims = claims("queued", "other") },
		"too many tokens":               func(l *Load) { l.Session.Last.Tokens = []lease.Token{1, 1} },
		"a set that awaits a held lock": func(l *Load) { l.Session.Last.Claims = claims("held", "queued") },
		"a set without its first lease": func(l *Load) {
			l.Session.Last.Claims = claims("other", "queued")
			l.Session.Last.Tokens = []lease.Token{1}
		},
		"a set that has skipped a lock": func(l *Load) {
			l.Session.Last.Claims = claims("held", "other", "queued")
			l.Session.Last.Tokens = []lease.Token{1}
		},
		"no TTL": func(l *Load) { l.Session.TTL = 0 },
	}
	for name, corrupt := range corruptions {
		var c ClientState
		load := restored()
		corrupt(load)
		_, err := c.Handle(load, new(Response))
		if got := describe(t, &c); err == nil || got != " idle" {
			t.Errorf("%s: got error %v and state%s", name, err, got)
		}
	}
}

func TestInvalidRequestChangesNothing(t *testing.T) {
	for _, request := range []any{
		"unknown",
		KeepAlive{},
		restored(),
		&Acquire{Claims: claims("L")},
		&Acquire{Seq: 4, Claims: claims("L")},
		&Refuse{Lock: "L"},
		&Cancel{Seq: 3},
		&Acquire{Seq: 4},
		&Cancel{},
		&ListLeases{},
		&Notify{},
		event(lease.EventQueued, "other"),
		event(lease.EventGranted, "other"),
		event(lease.EventWithdrawn, "held"),
		event(lease.EventRenewed, "revoked"),
		event(lease.EventLeaseEnded, "queued"),
		event(lease.EventDeadlock, "queued"),
		event(lease.EventClientEnded, ""),
	} {
		var c ClientState
		handle[*Response](t, &c, restored())
		_, err := c.Handle(request, new(Response))
		if got := describe(t, &c); err == nil || got != restoredState {
			t.Errorf("%#v: got error %v and state%s", request, err, got)
		}
	}
}

func TestPlainClientRejectsSessionCommands(t *testing.T) {
	for _, request := range []any{&KeepAlive{}, &Acquire{Seq: 1, Claims: claims("L")}, &Refuse{}, &Cancel{Seq: 1}} {
		_, err := new(ClientState).Handle(request, new(Response))
		if err == nil || !strings.Contains(err.Error(), "no session") {
			t.Errorf("%T: got error %v", request, err)
		}
	}
}

func TestMessagesShareNothingWithTheClient(t *testing.T) {
	var c ClientState
	load := restored()
	response := handle[*Response](t, &c, load)
	*load.Session = SessionState{}
	clear(load.Leases)
	*response.Summary.Session = SessionState{}
	held := handle[*lease.Entry](t, &c, &GetLease{Lock: "held"})
	*held = lease.Entry{}
	leases := handle[[]lease.Entry](t, &c, &ListLeases{Limit: 9})
	clear(leases)
	if got := describe(t, &c); got != restoredState {
		t.Errorf("got%s, want%s", got, restoredState)
	}
}

func TestClientIsReusedOnceIdle(t *testing.T) {
	var c ClientState
	for i := range 2 {
		handle[*Response](t, &c, &Load{Session: &SessionState{TTL: 100}})
		session := handle[*Response](t, &c, &Acquire{Now: 5, Seq: 1, Claims: claims("L")}).Summary.Session
		if session.Deadline != 105 || session.Last.Status != Queued {
			t.Fatalf("session %d is %+v after its first acquire", i, session)
		}
		handle[*Response](t, &c, event(lease.EventClientEnded, ""))
	}
}
