package lockactor

import (
	"reflect"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/lockactor/cell"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// testEntry returns a lease that never expires, or a queued request if token is 0.
func testEntry(client string, token lease.Token, opts lease.Options) lease.Entry {
	return lease.Entry{
		Client:   &lease.ClientInfo{Name: client},
		Lock:     "L",
		Token:    token,
		Options:  opts,
		Deadline: lease.Never,
	}
}

// newBusyHarness returns a lock that a holds with token 7 and b awaits, and that stores a value.
func newBusyHarness(t *testing.T) *harness {
	holder := testEntry("a", 7, lease.Options{})
	waiter := testEntry("b", 0, lease.Options{})
	h := newHarness(t, State{
		Name:      "L",
		LastToken: 7,
		Store:     cell.New(5, map[string]string{"k": "v"}),
		Entries:   []lease.Entry{holder, waiter},
	})
	h.clients["a"] = holder.Client
	h.clients["b"] = waiter.Client
	return h
}

const busyState = `holders=[a#7] queue=[1:b] in-use=true accepted=5 value="v"`

func TestLoadContinuesQueueAndTokens(t *testing.T) {
	h := newBusyHarness(t)
	for _, step := range [][2]string{
		{"0 show", busyState},
		{"1 write token=4 value=late", "failed"},
		{"2 release a", "ok, ended a#7, granted b#8"},
		{"3 show", `holders=[b#8] queue=[] in-use=true accepted=5 value="v"`},
	} {
		if got := h.run(strings.Fields(step[0])); got != step[1] {
			t.Errorf("%s: got %s, want %s", step[0], got, step[1])
		}
	}
	want := Summary{LastToken: 8, Accepted: 5, Deadline: lease.Never, Holders: 1, Values: 1, ValueBytes: 2}
	if h.summary != want {
		t.Errorf("got summary %+v, want %+v", h.summary, want)
	}
}

func TestLoadRejectsImpossibleState(t *testing.T) {
	exclusive := lease.Options{}
	shared := lease.Options{Mode: lease.Shared}
	semaphore := lease.Options{Mode: lease.Shared, Limit: 2}
	holder := testEntry("a", 1, exclusive)
	older := testEntry("b", 0, lease.Options{Latest: 1})
	newer := testEntry("c", 0, lease.Options{Latest: 2})
	for _, tt := range []struct {
		name     string
		accepted lease.Token
		entries  []lease.Entry
		want     string
	}{
		{"negative accepted token", -1, nil, "negative"},
		{"lease token not issued", 0, []lease.Entry{testEntry("a", 3, exclusive)}, "never issued"},
		{"repeated token", 0, []lease.Entry{testEntry("a", 1, shared), testEntry("b", 1, shared)}, "out of order"},
		{"two writers", 0, []lease.Entry{holder, testEntry("b", 2, exclusive)}, "conflicts"},
		{"repeated slot", 0, []lease.Entry{testEntry("a", 1, semaphore), testEntry("b", 2, semaphore)}, "conflicts"},
		{"waiter on a free lock", 0, []lease.Entry{testEntry("a", 0, exclusive)}, "should have been granted"},
		{"two queued versions", 0, []lease.Entry{holder, older, newer}, "both queued"},
		{"negative version", 0, []lease.Entry{testEntry("a", 1, lease.Options{Latest: -1})}, "negative"},
		{"holder that also waits", 0, []lease.Entry{holder, {Client: holder.Client}}, "a client of its own"},
	} {
		var l Lock
		state := State{Name: "L", LastToken: 2, Store: cell.New(tt.accepted, nil), Entries: tt.entries}
		_, err := l.Handle(&Load{State: state}, new(Response))
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: got error %v, want %q", tt.name, err, tt.want)
		}
		if !reflect.DeepEqual(l, Lock{}) {
			t.Errorf("%s: the rejected state changed the lock", tt.name)
		}
	}
}

func TestInvalidRequestChangesNothing(t *testing.T) {
	h := newBusyHarness(t)
	for _, request := range []any{
		"unknown",
		Advance{},
		&Load{State: State{Name: "M"}},
		&Unload{},
		&Acquire{},
		&Acquire{Client: h.clients["a"]},
		&Acquire{Client: h.clients["b"]},
		&Acquire{Client: &lease.ClientInfo{}, Options: lease.Options{TTL: -1}},
		&Acquire{Client: &lease.ClientInfo{}, Number: 1},
		&GrantTurn{},
		&Start{Client: h.clients["b"]},
		&Describe{Waiter: h.clients["a"]},
		&Acquire{Client: &lease.ClientInfo{}, Options: lease.Options{Mode: lease.Shared, MinHold: 1}},
		&Acquire{Client: &lease.ClientInfo{}, Options: lease.Options{Mode: lease.Shared, Latest: 1}},
		&Acquire{Client: &lease.ClientInfo{}, Options: lease.Options{Mode: lease.Shared, Once: "x"}},
		&Acquire{Client: &lease.ClientInfo{}, Options: lease.Options{Latest: -1}},
		&Acquire{Client: &lease.ClientInfo{}, Options: lease.Options{Latest: 1, NoWait: true}},
		&Acquire{Client: &lease.ClientInfo{}, Options: lease.Options{Latest: 1, MaxQueue: 9}},
		&MarkDone{Value: "two\nlines", Token: 7},
		&RaiseFloor{Floor: lease.MaxTokenFloor + 1},
		&Renew{Now: 31, Client: h.clients["a"]},
	} {
		_, err := h.lock.Handle(request, new(Response))
		if got := h.show(); err == nil || got != busyState {
			t.Errorf("%#v: got error %v and state %s", request, err, got)
		}
	}
}

func TestLoadWithInvalidCommandChangesNothing(t *testing.T) {
	h := newHarness(t, State{Name: "L", LastToken: 7})
	other := State{Name: "M", LastToken: 1, Entries: []lease.Entry{testEntry("a", 1, lease.Options{})}}
	for _, then := range []any{&Acquire{}, &Load{State: other}, &GetState{}} {
		_, err := h.lock.Handle(&Load{State: other, Then: then}, new(Response))
		s := handle[*State](h, &GetState{})
		unchanged := s.Name == "L" && s.LastToken == 7 && s.Entries == nil
		if err == nil || !unchanged {
			t.Errorf("%T: got error %v and state %+v", then, err, s)
		}
	}
}

func TestLoadWithInvalidCommandKeepsTheSize(t *testing.T) {
	size := &lease.Size{Slots: 2}
	h := newHarness(t, State{Name: "L", Limit: 4, Size: size})
	other := State{Name: "M", Limit: 8, Size: &lease.Size{Slots: 1}}
	_, err := h.lock.Handle(&Load{State: other, Then: &Acquire{}}, new(Response))
	if s := handle[*State](h, &GetState{}); err == nil || s.Limit != 4 || s.Size != size {
		t.Errorf("got error %v and state %+v, want an error, the limit 4 and the size 2", err, s)
	}
}

func TestLoadWithInvalidCommandKeepsTheStore(t *testing.T) {
	h := newHarness(t, State{Name: "L", LastToken: 7})
	handle[*Response](h, &Write{Key: "k", Value: "v", Token: 7})
	_, err := h.lock.Handle(&Load{State: State{Name: "M"}, Then: &Acquire{}}, new(Response))
	accepted := handle[*State](h, &GetState{}).Store.Accepted()
	if value := handle[string](h, &Read{Key: "k"}); err == nil || value != "v" || accepted != 7 {
		t.Errorf("got error %v, value %q and accepted token %d, want an error, v and 7", err, value, accepted)
	}
}

func TestReusedResponseKeepsNothingOfThePreviousCommand(t *testing.T) {
	respond := func(r *Response) *Response {
		var l Lock
		acquire := &Acquire{Client: &lease.ClientInfo{Name: "a"}}
		state := State{Name: "L", LastToken: 1, Entries: []lease.Entry{testEntry("b", 1, lease.Options{})}}
		if _, err := l.Handle(&Load{State: state, Then: acquire}, r); err != nil {
			t.Fatal(err)
		}
		return r
	}
	used := &Response{
		Joined: true, Withdrawn: true, Lease: testEntry("c", 9, lease.Options{}),
		Events:  []lease.Event{{Waited: 5, FromQueue: true}},
		Summary: Summary{TurnNumber: 3},
	}
	if got, want := respond(used), respond(new(Response)); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestResponsesShareNothingWithTheLock(t *testing.T) {
	h := newBusyHarness(t)
	state := handle[*State](h, &GetState{})
	state.Store.Write("k", "changed", 9)
	clear(state.Entries)
	d := handle[*Description](h, &Describe{MaxHolders: 1, MaxWaiters: 1, Waiter: h.clients["b"]})
	clear(d.Holders)
	clear(d.Waiters)
	*d.Request = lease.Entry{}
	holder := handle[*lease.Entry](h, &FindHolder{Token: 7})
	*holder = lease.Entry{}
	if got := h.show(); got != busyState {
		t.Errorf("got %s, want %s", got, busyState)
	}
}

func TestUnloadHandsBackAnIdleLock(t *testing.T) {
	h := newHarness(t, State{Name: "L"})
	for _, line := range []string{"0 acquire a", "0 write token=1 value=v", "0 release a"} {
		h.run(strings.Fields(line))
	}
	state := handle[*State](h, &Unload{})
	if _, err := h.lock.Handle(&Read{Key: "k"}, new(Response)); err == nil {
		t.Error("the lock answered a query after Unload")
	}

	for _, step := range []struct {
		state State
		want  string
	}{
		{State{Name: "M"}, "holders=[b#1] queue=[] in-use=true"},
		{*state, `holders=[b#2] queue=[] in-use=true accepted=1 value="v"`},
	} {
		handle[*Response](h, &Load{State: step.state})
		h.run(strings.Fields("1 acquire b"))
		if got := h.show(); got != step.want {
			t.Errorf("lock %s: got %s, want %s", step.state.Name, got, step.want)
		}
		h.run(strings.Fields("1 release b"))
	}
}
