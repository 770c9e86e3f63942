package deadlock

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// TestScripts runs each block in testdata on a new graph. Clients are named by their ages, and
// locks by capital letters. An input line is "CLIENT VERB LOCK [shared|LIMIT]", "remove LOCK",
// "CLIENT displaces LOCK CLIENT", "search CLIENT" or "circular LOCK". The argument stuck selects that
// rule.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			h := harness{rule: AnyCycle}
			if d.HasArg("stuck") {
				h.rule = Stuck
			}
			return h.run(t, d.Input)
		})
	})
}

// If the search counter had 32 bits, it would wrap to 0, and every new lock would then look as if
// it had already been visited.
func TestSearchCounterPasses32Bits(t *testing.T) {
	const script = "1 holds A\n2 holds B\n3 holds C\n2 awaits C\n3 awaits A\n1 awaits B\nsearch 1"
	old := harness{graph: Graph{search: math.MaxUint32}}
	got := old.run(t, script)
	want := new(harness).run(t, script)
	if got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestInvalidRequestChangesNothing(t *testing.T) {
	h := new(harness)
	h.run(t, "1 holds A\n2 holds B\n2 awaits A\n3 awaits A")
	sameIndex := h.update(t, "4 holds C")
	sameIndex.Events[0].Client = &lease.ClientInfo{Name: "other", Age: 4, Index: 1}
	noAge := h.update(t, "0 holds C")
	sameNumber := h.update(t, "4 holds C")
	sameNumber.Lock = lockNumber("A")
	for _, request := range []any{
		"unknown",
		HasDeadlock{},
		&Update{Lock: -1},
		&Update{Lock: lockNumber("C"), Events: []lease.Event{{Type: lease.EventGranted}}},
		sameIndex,
		noAge,
		sameNumber,
		h.update(t, "1 holds A"),
		h.update(t, "2 holds A"),
		h.update(t, "1 awaits A"),
		h.update(t, "2 awaits C"),
		h.update(t, "2 gets B"),
		h.update(t, "1 displaces B 3"),
		h.update(t, "1 displaces B 9"),
		h.update(t, "1 leaves A"),
		h.update(t, "2 releases A"),
		&Remove{Lock: lockNumber("Z")},
		&FindVictims{},
		&PlaceCausesDeadlock{Waiter: h.client("1")},
		&FindVictims{Requester: h.client("1")},
		&FindVictims{Requester: h.client("9")},
		&Explain{Requester: h.client("3"), Victim: h.client("2")},
	} {
		if _, err := h.graph.Handle(request, new(Response)); err == nil {
			t.Errorf("%+v was accepted", request)
		}
	}

	const want = "victim 2: 1 -B-> 2 -A-> 1\n"
	if got := h.run(t, "1 awaits B\nsearch 1"); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	removed := handle[*Response](t, h, &Remove{Lock: lockNumber("B")})
	if holders := removed.Summary.Holders; holders != 1 {
		t.Errorf("got %d holders, want only that of A", holders)
	}
}

func TestEqualAgesDoNotHideACycle(t *testing.T) {
	h := new(harness)
	h.run(t, "1 holds A\n2 holds B\n1 awaits B")
	update := h.update(t, "2 awaits A")
	younger := update.Events[0].Client
	younger.Age = 1
	handle[*Response](t, h, update)
	if _, err := h.graph.Handle(&FindVictims{Requester: younger}, new(Response)); err == nil {
		t.Error("FindVictims reported neither a victim nor an error")
	}
}

var verbs = map[string]lease.Event{
	"holds":     {Type: lease.EventGranted},
	"gets":      {Type: lease.EventGranted, FromQueue: true},
	"awaits":    {Type: lease.EventQueued},
	"displaces": {Type: lease.EventQueued},
	"leaves":    {Type: lease.EventWithdrawn},
	"releases":  {Type: lease.EventLeaseEnded},
}

type harness struct {
	graph   Graph
	clients []*lease.ClientInfo
	token   lease.Token
	rule    Rule
}

// handle returns the response to a request that must be valid.
func handle[T any](t *testing.T, h *harness, request any) T {
	t.Helper()
	response, err := h.graph.Handle(request, new(Response))
	if err != nil {
		t.Fatalf("%T: %v", request, err)
	}
	return response.(T)
}

func lockNumber(name string) int { return int(name[0] - 'A') }

// update converts a line "CLIENT VERB LOCK [shared|LIMIT]" to a request.
func (h *harness) update(t *testing.T, line string) *Update {
	fields := strings.Fields(line)
	e, ok := verbs[fields[1]]
	if !ok {
		t.Fatalf("invalid line %q", line)
	}
	h.token++
	e.Entry = lease.Entry{Client: h.client(fields[0]), Lock: fields[2], Token: h.token}
	if fields[1] == "displaces" {
		e.Detail = &lease.EventDetail{Predecessor: h.client(fields[3])}
	} else if len(fields) > 3 {
		limit, _ := strconv.Atoi(fields[3]) // 0 for "shared"
		e.Options = lease.Options{Mode: lease.Shared, Limit: uint32(limit)}
	}
	return &Update{Lock: lockNumber(fields[2]), Events: []lease.Event{e}}
}

func (h *harness) client(name string) *lease.ClientInfo {
	age, _ := strconv.Atoi(name)
	info := node(&h.clients, age)
	*info = lease.ClientInfo{Name: name, Age: lease.Age(age), Index: age}
	return info
}

func (h *harness) run(t *testing.T, script string) (out string) {
	for line := range strings.Lines(script) {
		switch fields := strings.Fields(line); fields[0] {
		case "search":
			out += h.search(t, h.client(fields[1]))
		case "circular":
			out += h.circular(t, fields[1])
		case "remove":
			handle[*Response](t, h, &Remove{Lock: lockNumber(fields[1])})
		default:
			handle[*Response](t, h, h.update(t, line))
		}
	}
	return out
}

func (h *harness) circular(t *testing.T, lock string) string {
	var found []string
	for lock, holders := range handle[*Response](t, h, &FindCircular{Locks: []int{lockNumber(lock)}}).Circular {
		for holder := range holders {
			found = append(found, holder.Name+" of "+lock)
		}
	}
	slices.Sort(found)
	return fmt.Sprintln("circular:", found)
}

func (h *harness) search(t *testing.T, requester *lease.ClientInfo) (out string) {
	victims := handle[*Response](t, h, &FindVictims{Requester: requester, Rule: h.rule}).Victims
	if found := handle[bool](t, h, &HasDeadlock{}); found != (len(victims) > 0) {
		t.Errorf("HasDeadlock = %v, but there are %d victims", found, len(victims))
	}
	if len(victims) == 0 {
		return "no deadlock\n"
	}
	for _, victim := range victims {
		query := &Explain{Requester: requester, Victim: victim, Rule: h.rule}
		d := handle[*lease.Deadlock](t, h, query)
		out += fmt.Sprintf("victim %s: %s", victim.Name, d.Through[0].Waiter.Name)
		for _, w := range d.Through {
			out += fmt.Sprintf(" -%s-> %s", w.Lock, w.Blocker.Name)
			if w.StuckHolders > 0 {
				out += fmt.Sprintf(" (of %d stuck)", w.StuckHolders)
			}
		}
		out += "\n"
	}
	return out
}
