package clientactor

import (
	"testing"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

func TestRestore(t *testing.T) {
	c := NewSession(Session{Last: Request{Seq: 3, Lock: "queued", Status: Queued}})
	for _, l := range []lease.Lease{
		{Lock: "held", Token: 1, Ref: new(int)},
		{Lock: "revoked", Token: 1, Ref: new(int), Revoked: true},
		{Lock: "queued", Ref: new(int)},
	} {
		if !c.Restore(l) || c.Ref(l.Lock) != l.Ref {
			t.Errorf("%s was not restored", l.Lock)
		}
		if c.Restore(l) {
			t.Errorf("%s was restored twice", l.Lock)
		}
	}
	if got, want := describe(&c), " seq=3 QUEUED deadline=0 holds=held holds=revoked(revoked) awaits=queued"; got != want {
		t.Errorf("got%s, want%s", got, want)
	}
	if got := c.Revocable(); len(got) != 1 || got[0].Lock != "held" {
		t.Errorf("got revocable leases %v, want only the unrevoked one", got)
	}
	if c.Ref("other") != nil {
		t.Error("got a Ref for a lock that the client neither holds nor waits for")
	}
	if c.Restore(lease.Lease{Lock: "other"}) {
		t.Error("restored a queued request that is not the session's last")
	}
}

// A delivery is an actor.Context that supports only Message.
type delivery struct {
	actor.Context
	message any
}

func (d delivery) Message() any { return d.message }

func TestActorIsReusedOnceIdle(t *testing.T) {
	var a Actor
	a.Receive(delivery{message: &actor.Started{}})
	for i := range 2 {
		c := NewSession(Session{TTL: 100})
		a.Receive(delivery{message: &Message{Client: &c, Command: Command{Op: KeepAlive, Now: 5}}})
		if got := c.Session().Deadline; got != 105 {
			t.Fatalf("session %d has deadline %d after a keepalive, want 105", i, got)
		}
		ended := Command{Op: Notify, Event: &lease.Event{Type: lease.EventClientEnded}}
		a.Receive(delivery{message: &Message{Client: &c, Command: ended}})
	}
}
