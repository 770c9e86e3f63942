package lockactor

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

var (
	ops = map[string]Op{
		"acquire": Acquire, "renew": Renew, "extend": Extend, "revoke": Revoke, "release": Release, "end": End,
		"expire": Expire, "advance": Advance, "write": Write, "delete": Delete, "raise-floor": RaiseFloor,
	}
	eventNames = map[lease.EventType]string{
		lease.EventQueued: "queued", lease.EventGranted: "granted", lease.EventRenewed: "renewed",
		lease.EventRevoked: "revoked", lease.EventLeaseEnded: "ended", lease.EventWithdrawn: "withdrawn",
		lease.EventMinHoldStarted: "min-hold", lease.EventMinHoldEnded: "min-hold-ended",
	}
)

// TestScripts runs each block in testdata on a new lock. An input line is "TIME OP [CLIENT]
// [ARG[=VALUE]]…" or "TIME show", and produces one line of output.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			h := harness{lock: New("L", 0), clients: map[string]*lease.Client{}, refs: map[*lease.Client]lease.Ref{}}
			var out []string
			for line := range strings.Lines(d.Input) {
				out = append(out, h.run(t, strings.Fields(line)))
			}
			return strings.Join(out, "\n")
		})
	})
}

type harness struct {
	lock    Lock
	clients map[string]*lease.Client
	refs    map[*lease.Client]lease.Ref // kept after a lease ends, to exercise stale refs
}

func (h *harness) run(t *testing.T, fields []string) string {
	if fields[1] == "show" {
		return h.show()
	}
	var reply Reply
	h.lock.Handle(h.parse(t, fields), &reply)
	out := map[bool]string{true: "ok", false: "failed"}[reply.OK]
	for _, e := range reply.Events {
		h.refs[e.Client] = e.Ref
		out += fmt.Sprintf(", %s %s", eventNames[e.Type], format(e.Lease))
	}
	if reply.Joined {
		out += ", joined"
	}
	return out
}

func (h *harness) parse(t *testing.T, fields []string) *Command {
	now, err := strconv.Atoi(fields[0])
	c := &Command{Op: ops[fields[1]], Now: lease.Instant(now), Key: "k"}
	if err != nil || c.Op == 0 {
		t.Fatalf("invalid line %q", fields)
	}
	for _, arg := range fields[2:] {
		name, value, _ := strings.Cut(arg, "=")
		n, _ := strconv.Atoi(value)
		switch name {
		case "shared":
			c.Options.Mode = lease.Shared
		case "no-wait":
			c.Options.NoWait = true
		case "max-queue":
			c.Options.MaxQueue = uint32(n)
		case "limit":
			c.Options.Mode, c.Options.Limit = lease.Shared, uint32(n)
		case "ttl":
			c.Options.TTL = lease.Duration(n)
		case "min-hold":
			c.Options.MinHold = lease.Duration(n)
		case "skip-min-hold":
			c.SkipMinHold = true
		case "token":
			c.Token = lease.Token(n)
		case "deadline":
			c.Deadline = lease.Instant(n)
		case "value":
			c.Value = value
		default:
			if h.clients[name] == nil {
				h.clients[name] = &lease.Client{Name: name, Age: lease.Age(len(h.clients) + 1)}
			}
			c.Client, c.Ref = h.clients[name], h.refs[h.clients[name]]
		}
	}
	return c
}

func (h *harness) show() string {
	var holders, queue []string
	for l := range h.lock.Holders() {
		holders = append(holders, format(l))
	}
	for l := range h.lock.Waiters() {
		_, position := h.lock.Waiter(l.Ref)
		queue = append(queue, fmt.Sprintf("%d:%s", position, format(l)))
	}
	out := fmt.Sprintf("holders=%v queue=%v in-use=%v", holders, queue, h.lock.InUse())
	if next := h.lock.Deadline(); next != lease.Never {
		out += fmt.Sprintf(" next=%d", next)
	}
	if accepted, values := h.lock.Store(); accepted != 0 {
		out += fmt.Sprintf(" accepted=%d value=%q", accepted, values["k"])
	}
	return out
}

// format returns CLIENT#TOKEN/SLOT@DEADLINE, without the parts that l does not have.
func format(l lease.Lease) string {
	out := l.Client.Name
	if l.Granted() {
		out += fmt.Sprint("#", l.Token)
	}
	if l.Granted() && l.Limit != 0 {
		out += fmt.Sprint("/", l.Slot)
	}
	if l.Deadline != lease.Never {
		out += fmt.Sprint("@", l.Deadline)
	}
	return out
}

func TestN11_SlotsBeyondOneWord(t *testing.T) {
	var slots slotSet
	var got []uint32
	for range 130 {
		slots.add(slots.lowestFree())
	}
	slots.remove(64)
	slots.remove(63)
	for range 3 {
		got = append(got, slots.lowestFree())
		slots.add(slots.lowestFree())
	}
	if want := []uint32{63, 64, 130}; !slices.Equal(got, want) {
		t.Errorf("got slots %v, want %v", got, want)
	}
}

// If a queue never empties, its entry numbers eventually overflow an int32. Positions must stay
// correct.
func TestQueueNumbersWrap(t *testing.T) {
	var queue list
	entries := make([]entry, 4)
	queue.push(&entries[0])
	entries[0].number = 1<<31 - 2
	for i := 1; i < len(entries); i++ {
		queue.push(&entries[i])
	}
	for i := range entries {
		if got := queue.position(&entries[i]); got != i+1 {
			t.Errorf("got position %d, want %d", got, i+1)
		}
	}
}
