package admission

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/machine/machinetest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A harness is a queue in front of a machine. The machine's sessions belong to the user "".
type harness struct {
	*Queue
	t        *testing.T
	fleet    *machinetest.Fleet
	limits   []string // the fields of the errors passed to OnLimit
	failures []*pb.Error
}

func newHarness(t *testing.T, quota access.Quota) *harness {
	h := &harness{t: t, fleet: machinetest.NewFleet(t)}
	h.Queue = NewQueue(Config{
		Quota:     access.WithDefaults(quota, access.EngineQuota()),
		HoldCalls: true,
		Now:       h.fleet.Now,
		OnLimit:   func(_ string, err *pb.Error) { h.limits = append(h.limits, err.Field) },
	})
	h.SetMachine(h.fleet.Machine)
	return h
}

func parse(t *testing.T, text string) *pb.Request {
	req := new(pb.Request)
	if err := prototext.Unmarshal([]byte(text), req); err != nil {
		t.Fatal(err)
	}
	return req
}

func (h *harness) newCall(user, text string) *Call {
	reply := func(resp *pb.Response) { h.failures = append(h.failures, resp.GetError()) }
	return &Call{User: &access.User{Name: user}, Request: parse(h.t, text), Reply: reply}
}

func (h *harness) add(user, format string, args ...any) *Call {
	call := h.newCall(user, fmt.Sprintf(format, args...))
	h.Add(call)
	return call
}

func (h *harness) wantNext(want ...*Call) {
	h.t.Helper()
	if got := h.Next(); !slices.Equal(got, want) {
		h.t.Fatalf("got the calls %v, want %v", got, want)
	}
}

// wantLimits checks which limits have rejected calls so far.
func (h *harness) wantLimits(want ...string) {
	h.t.Helper()
	if !slices.Equal(h.limits, want) || len(h.failures) != len(want) {
		h.t.Fatalf("got the limits %q and the responses %v, want %q", h.limits, h.failures, want)
	}
}

func TestLanesShareAProposalInOrderOfArrival(t *testing.T) {
	h := newHarness(t, access.Quota{})
	fillsShare := fmt.Sprintf("write{value:%q}", strings.Repeat("v", maxLaneCost*bytesPerUnit))
	release := h.add("etl", "release{}")
	first := h.add("etl", "%s", fillsShare)
	second := h.add("etl", "%s", fillsShare)
	open := h.add("web", "open_session{}")
	renew := h.add("etl", "renew{}")

	h.wantNext(release, first, open, renew)
	h.wantNext(second)
	if due := h.Due(); due != lease.Never {
		t.Errorf("an empty queue is due at %v", due)
	}
}

func TestCallIsInFlightUntilItIsFinished(t *testing.T) {
	h := newHarness(t, access.Quota{InFlight: 1})
	first := h.add("a", "open_session{}")
	h.wantNext(first)
	h.add("a", "open_session{}")
	h.wantLimits("in_flight")

	h.Finish(first)
	h.Finish(first)
	second := h.add("a", "open_session{}")
	h.add("a", "open_session{}")
	h.wantNext(second)
	h.wantLimits("in_flight", "in_flight")
}

func TestRetryOfAnAcquireHasReservedCapacity(t *testing.T) {
	h := newHarness(t, access.Quota{InFlight: 1})
	h.fleet.Acquire("s", "L")
	fresh := h.add("", "acquire{session_id:'s' seq:2 lock:'M'}")
	retry := h.add("", "acquire{session_id:'s' seq:1 lock:'L'}")
	h.wantNext(fresh, retry)
}

func TestPollsDoNotDelayAKeepAlive(t *testing.T) {
	const polls = 4 * maxLaneCost
	h := newHarness(t, access.Quota{InFlight: polls})
	h.fleet.Acquire("s", "L")
	for range polls {
		h.add("", "acquire{session_id:'s' seq:1 lock:'L'}")
	}
	want := Usage{Limit: "in_flight", Used: polls, Max: polls}
	if got := h.Usage(); !slices.Contains(got, want) {
		t.Errorf("got the usage %v, want it to contain %v", got, want)
	}
	keepAlive := h.add("", "keep_alive{session_id:'s'}")
	h.wantLimits()
	if !slices.Contains(h.Next(), keepAlive) {
		t.Error("the keepalive is not in the next proposal")
	}
}

func TestKeepAlivesOfSessionsWithoutLeasesDoNotFillTheReservedLane(t *testing.T) {
	h := newHarness(t, access.Quota{InFlight: 1})
	h.fleet.Acquire("holder", "L")
	h.fleet.Acquire("waiter", "L")
	waiter := h.add("", "keep_alive{session_id:'waiter'}")
	holder := h.add("", "keep_alive{session_id:'holder'}")
	h.wantNext(waiter, holder)
}

func TestQuotaCountsTheStateAndTheProposal(t *testing.T) {
	h := newHarness(t, access.Quota{Leases: 2})
	h.fleet.Acquire("s", "A")
	second := h.add("", "acquire{session_id:'s' seq:2 lock:'B'}")
	h.add("", "acquire{session_id:'s' seq:3 lock:'C'}")
	h.wantNext(second)
	h.wantLimits("leases")

	for _, want := range []Usage{
		{Limit: "leases", Used: 1, Max: 2},
		{Limit: "in_flight", Used: 1, Max: access.EngineQuota().InFlight},
	} {
		if got := h.Usage(); !slices.Contains(got, want) {
			t.Errorf("got the usage %v, want it to contain %v", got, want)
		}
	}
}

func TestKeepAliveWaitsUnlessItIsUrgent(t *testing.T) {
	const keepAlive = "keep_alive{session_id:'s'}"
	h := newHarness(t, access.Quota{})
	h.fleet.Acquire("s", "L")
	wantDue := func(want lease.Instant) {
		t.Helper()
		if got := h.Due(); got != want {
			t.Errorf("the queue is due at %v, want %v", got, want)
		}
	}

	held := h.add("", keepAlive)
	wantDue(h.fleet.Now().Add(lease.Duration(KeepAliveHold)))
	open := h.add("other", "open_session{}")
	wantDue(lease.MinInstant)
	h.wantNext(held, open)

	session, _ := h.fleet.Session("s")
	h.fleet.Sleep(time.Duration(session.TTL) - MinRemainingForHold + 1)
	h.add("", keepAlive)
	wantDue(lease.MinInstant)
}

func TestCallForTheSessionOfAnotherUserIsNotHeld(t *testing.T) {
	h := newHarness(t, access.Quota{})
	h.fleet.Acquire("s", "L")
	h.add("other", "keep_alive{session_id:'s'}")
	if got := h.Due(); got != lease.MinInstant {
		t.Errorf("the queue is due at %v, want %v", got, lease.MinInstant)
	}
}

func TestProposedCallsDoNotCountAsHeld(t *testing.T) {
	h := newHarness(t, access.Quota{})
	h.fleet.Acquire("s", "L")
	want := h.fleet.Now().Add(lease.Duration(KeepAliveHold))
	for i := range maxHeldCost + 1 {
		held := h.add("", "keep_alive{session_id:'s'}")
		if got := h.Due(); got != want {
			t.Fatalf("keepalive %d is due at %v, want %v", i, got, want)
		}
		h.wantNext(held)
		h.Finish(held)
	}
}

func TestAcquireWaitsForOtherCallsOnlyIfItWillBeParked(t *testing.T) {
	for text, wantHeld := range map[string]bool{
		"'idle' seq:9 lock:'queue'":                                  true,
		"'idle' seq:9 lock:'queue' poll_timeout{seconds:1}":          true,
		"'idle' seq:9 locks{lock:'queue'} locks{lock:'free'}":        true,
		"'idle' seq:9 locks{lock:'queue'} locks{lock:'x' no_wait:1}": false,
		"'idle' seq:9 lock:'queue' poll_timeout{}":                   false,
		"'idle' seq:9 lock:'queue' max_queue:1":                      false,
		"'idle' seq:9 lock:'queue' latest:1":                         false,
		"'idle' seq:9 lock:'queue' once:'day'":                       false,
		"'idle' seq:9 lock:'free'":                                   false,
		"'idle' seq:9 lock:'held'":                                   false,
		"'idle' seq:1 lock:'queue'":                                  false,
		"'holder' seq:9 lock:'queue'":                                false,
		"'unknown' seq:9 lock:'queue'":                               false,
	} {
		h := newHarness(t, access.Quota{})
		h.fleet.Acquire("holder", "held")
		h.fleet.Request(&pb.AcquireRequest{SessionId: "idle", Lock: "held", NoWait: true})
		h.fleet.Queue("queue", 1)
		acquire := h.add("", "acquire{session_id:%s}", text)
		want := lease.MinInstant
		if wantHeld {
			want = h.fleet.Now().Add(lease.Duration(waiterHold))
		}
		if got := h.Due(); got != want {
			t.Errorf("%s is due at %v, want %v", text, got, want)
		}

		release := h.add("", "release{}")
		if got := h.Due(); got != lease.MinInstant {
			t.Errorf("a release after %s is due at %v", text, got)
		}
		h.wantNext(acquire, release)
	}
}

func TestLargeSetIsNotHeld(t *testing.T) {
	h := newHarness(t, access.Quota{})
	h.fleet.Queue("queue", 1)
	h.fleet.Request(&pb.AcquireRequest{SessionId: "idle", Lock: "queue", NoWait: true})
	var claims strings.Builder
	for i := range maxHeldCost {
		fmt.Fprintf(&claims, " locks{lock:'%d'}", i)
	}
	h.add("", "acquire{session_id:'idle' seq:9 locks{lock:'queue'}%s}", &claims)
	if due := h.Due(); due != lease.MinInstant {
		t.Errorf("the set is due at %v, and would crowd the next call out of its entry", due)
	}
}

func TestCycleMakesItsUsersAcquiresExpensive(t *testing.T) {
	for name, test := range map[string]struct{ locks, acquires, maxAfter int }{
		"large graph": {1000, 50, 3},
		"small graph": {2, 100, 32},
	} {
		h := newHarness(t, access.Quota{})
		for i := range test.locks {
			h.fleet.Queue(fmt.Sprint("L", i), 1)
		}
		share := func() []*Call {
			for i := range test.acquires {
				h.add("", "acquire{session_id:'L0' seq:%d lock:'L1'}", 1_000_000+i)
			}
			return h.Next()
		}

		before := share()
		h.ChargeCycle(before[0])
		if after := share(); len(before) != test.acquires || len(after) > test.maxAfter {
			t.Errorf("%s: a share has %d acquires before the cycle, and %d after it", name, len(before), len(after))
		}
	}
}

func TestReadsAreLimitedForEachUserAndRound(t *testing.T) {
	h := newHarness(t, access.Quota{})
	mayBypass := func(user string) bool { return h.MayBypass(h.newCall(user, "list_locks{}")) }
	read := h.newCall("a", "list_locks{}")
	if !h.MayBypass(read) || h.MayBypass(h.newCall("a", "open_session{}")) {
		t.Fatal("a query must bypass the queue, and a command must not")
	}

	h.ChargeRead(read, new(pb.Response), maxReadBytes)
	if mayBypass("a") || !mayBypass("b") {
		t.Error("the limit must apply to user a alone")
	}
	h.NextRound()
	if !mayBypass("a") {
		t.Error("the limit still applies in the next round")
	}
}

func TestPostponedQueriesKeepTheirOrder(t *testing.T) {
	h := newHarness(t, access.Quota{})
	first := h.add("a", "list_locks{}")
	h.Postpone(h.Next())
	second := h.newCall("a", "list_locks{}")
	if h.MayBypass(second) {
		t.Error("a query may overtake a postponed one")
	}
	h.Add(second)
	h.wantNext(first, second)
}

func TestFailAnswersOnlyQueuedCalls(t *testing.T) {
	h := newHarness(t, access.Quota{InFlight: 2})
	h.wantNext(h.add("a", "open_session{}"))
	h.add("a", "open_session{}")
	h.Fail(pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "no leader"))
	if len(h.failures) != 1 || h.Due() != lease.Never {
		t.Errorf("got the responses %v, and the queue is due at %v", h.failures, h.Due())
	}
	h.wantNext(h.add("a", "open_session{}"))
}

// markDone applies a MarkDone to lock L, which must have issued token 1.
func (h *harness) markDone(value string) {
	req := parse(h.t, fmt.Sprintf("mark_done{lock:'L' token:1 once:%q}", value))
	resp := h.fleet.Apply(&pb.Command{Kind: &pb.Command_Request{Request: req}})
	if err := resp.GetError(); err != nil {
		h.t.Fatal(err)
	}
}

func TestRecordsUseTheQuotaOfTheChargedUser(t *testing.T) {
	h := newHarness(t, access.Quota{StoredBytes: 100})
	h.fleet.Queue("L", 1)
	write := parse(t, "write{lock:'L' key:'k' value:'v' token:1}")
	h.fleet.Apply(&pb.Command{User: "ann", Kind: &pb.Command_Request{Request: write}})

	// This leader has had no call from ann, so it does not know her quota yet.
	const markDone = "mark_done{lock:'L' token:1 once:'y'}"
	h.wantNext(h.add("bob", markDone))

	h.wantNext(h.add("ann", "open_session{}"))
	h.add("bob", markDone)
	h.wantNext()
	h.wantLimits("stored_bytes")
	if message := h.failures[0].Message; !strings.Contains(message, `count against user "ann"`) {
		t.Errorf("the error %q does not name the charged user", message)
	}

	call := h.newCall("ann", "open_session{}")
	call.User.Quota.StoredBytes = 1000
	h.Add(call)
	h.wantNext(call)
	h.wantNext(h.add("bob", markDone))
}

func TestLongListOfValuesMakesItsRequestsExpensive(t *testing.T) {
	const calls = 50
	for _, format := range []string{
		"mark_done{lock:'L' token:1 once:'%d'}",
		"acquire{session_id:'L' seq:%d lock:'L' once:'x'}",
	} {
		h := newHarness(t, access.Quota{})
		h.fleet.Queue("L", 1)
		share := func() int {
			for i := range calls {
				h.add("", format, 1_000_000+i)
			}
			return len(h.Next())
		}
		before := share()
		for i := range 500 {
			h.markDone(fmt.Sprintf("%064d", i))
		}
		if after := share(); before != calls || after > calls/2 {
			t.Errorf("%s: a share has %d calls without values, and %d with them", format, before, after)
		}
	}
}

// The grant or cancellation of a set is far more work than the size of its request suggests.
func TestSetIsPricedByItsLocks(t *testing.T) {
	h := newHarness(t, access.Quota{})
	var locks []string
	var claims strings.Builder
	for i := range 2 * maxLaneCost {
		locks = append(locks, fmt.Sprint(i))
		fmt.Fprintf(&claims, `locks{lock:"%d"}`, i)
	}
	h.fleet.AcquireSet("wide", locks...)
	h.fleet.Acquire("new", "L")
	for _, text := range []string{
		`acquire{session_id:"new" seq:9 ` + claims.String() + `}`,
		`acquire{session_id:"wide" seq:1}`,
		`cancel_acquire{session_id:"wide" seq:1}`,
	} {
		if got := h.stateCost(h.add("", "%s", text), make(map[string]bool)); got < maxLaneCost {
			t.Errorf("%.40s costs %d, want a whole share", text, got)
		}
	}
}

// A set that keeps its locks can close a cycle, even if its session holds nothing yet.
func TestSetPaysForADeadlockSearch(t *testing.T) {
	h := newHarness(t, access.Quota{})
	cost := func(session string) int {
		h.fleet.Request(&pb.AcquireRequest{SessionId: session, Lock: "L", NoWait: true})
		call := h.add("", "acquire{session_id:%q seq:1000000 locks{lock:'K' max_queue:1} locks{lock:'L'}}", session)
		return h.stateCost(call, make(map[string]bool))
	}
	h.fleet.Queue("L", 1)
	small := cost("first")
	for i := range edgesPerUnit {
		h.fleet.Queue(fmt.Sprint("L", i), 1)
	}
	if large := cost("second"); large <= small {
		t.Errorf("a set costs %d in a small graph, and %d in a large one", small, large)
	}
}

func TestResizeIsPricedByItsWaiters(t *testing.T) {
	h := newHarness(t, access.Quota{})
	h.fleet.Queue("pool", maxLaneCost)
	if got := h.stateCost(h.add("", `resize{lock:"pool" size:1000}`), nil); got < maxLaneCost {
		t.Errorf("a resize costs %d, want a whole share", got)
	}
}
