package lockactor

import (
	"slices"
	"strings"
	"testing"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// testLease returns a lease that never expires, or a queued request if token is 0.
func testLease(client string, token lease.Token, opts lease.Options) lease.Lease {
	return lease.Lease{Client: &lease.Client{Name: client}, Lock: "L", Token: token, Options: opts, Deadline: lease.Never}
}

func TestRestoreContinuesQueueAndTokens(t *testing.T) {
	l, err := Restore(State{
		Name: "L", LastToken: 7, Accepted: 5, Values: map[string]string{"k": "v"},
		Leases: []lease.Lease{testLease("a", 7, lease.Options{}), testLease("b", 0, lease.Options{})},
	})
	if err != nil {
		t.Fatal(err)
	}
	if l.Name() != "L" || l.NumHolders() != 1 || l.NumWaiters() != 1 || l.MinHold() != nil {
		t.Fatalf("got lock %q with %d holders and %d waiters", l.Name(), l.NumHolders(), l.NumWaiters())
	}
	holder := slices.Collect(l.Holders())[0]
	h := harness{
		lock:    l,
		clients: map[string]*lease.Client{"a": holder.Client},
		refs:    map[*lease.Client]lease.Ref{holder.Client: holder.Ref},
	}
	for _, step := range [][2]string{
		{"1 write token=4 value=late", "failed"},
		{"2 release a", "ok, ended a#7, granted b#8"},
		{"3 show", `holders=[b#8] queue=[] in-use=true accepted=5 value="v"`},
	} {
		if got := h.run(t, strings.Fields(step[0])); got != step[1] {
			t.Errorf("%s: got %s, want %s", step[0], got, step[1])
		}
	}
	if got := h.lock.LastToken(); got != 8 {
		t.Errorf("got last token %d, want 8", got)
	}
}

func TestRestoreRejectsImpossibleState(t *testing.T) {
	exclusive, shared := lease.Options{}, lease.Options{Mode: lease.Shared}
	semaphore := lease.Options{Mode: lease.Shared, Limit: 2}
	for _, tt := range []struct {
		name     string
		accepted lease.Token
		leases   []lease.Lease
		want     string
	}{
		{"accepted token not issued", 3, nil, "out of range"},
		{"lease token not issued", 0, []lease.Lease{testLease("a", 3, exclusive)}, "never issued"},
		{"repeated token", 0, []lease.Lease{testLease("a", 1, shared), testLease("b", 1, shared)}, "out of order"},
		{"two writers", 0, []lease.Lease{testLease("a", 1, exclusive), testLease("b", 2, exclusive)}, "conflicts"},
		{"repeated slot", 0, []lease.Lease{testLease("a", 1, semaphore), testLease("b", 2, semaphore)}, "conflicts"},
		{"waiter on a free lock", 0, []lease.Lease{testLease("a", 0, exclusive)}, "should have been granted"},
	} {
		_, err := Restore(State{Name: "L", LastToken: 2, Accepted: tt.accepted, Leases: tt.leases})
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: got error %v, want %q", tt.name, err, tt.want)
		}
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
	client := &lease.Client{Name: "a"}
	for _, name := range []string{"L", "M"} {
		l := New(name, 0)
		acquire := &Message{Lock: &l, Command: Command{Op: Acquire, Client: client}}
		a.Receive(delivery{message: acquire})
		if l.NumHolders() != 1 {
			t.Fatalf("lock %s has %d holders after an acquire, want 1", name, l.NumHolders())
		}
		release := Command{Op: Release, Client: client, Ref: acquire.Reply.Events[0].Ref}
		a.Receive(delivery{message: &Message{Lock: &l, Command: release}})
	}
}
