package deadlock

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// TestScripts runs each block in testdata on a new graph. Clients are named by their ages, and
// locks by capital letters. An input line is "CLIENT VERB LOCK", "remove LOCK" or "search CLIENT".
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			return new(harness).run(t, d.Input)
		})
	})
}

// If the search counter had 32 bits, it would wrap to 0, and every new lock would then look as if
// it had already been visited.
func TestSearchCounterPasses32Bits(t *testing.T) {
	const script = "1 holds A\n2 holds B\n3 holds C\n2 awaits C\n3 awaits A\n1 awaits B\nsearch 1"
	old := harness{graph: Graph{search: math.MaxUint32}}
	if got, want := old.run(t, script), new(harness).run(t, script); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

var verbs = map[string]lease.Event{
	"holds":    {Type: lease.EventGranted},
	"gets":     {Type: lease.EventGranted, FromQueue: true},
	"awaits":   {Type: lease.EventQueued},
	"leaves":   {Type: lease.EventWithdrawn},
	"releases": {Type: lease.EventLeaseEnded},
}

type harness struct {
	graph   Graph
	clients []*lease.Client
	token   lease.Token
}

func (h *harness) handle(c Command) (r Reply) {
	h.graph.Handle(&c, &r)
	return r
}

func (h *harness) client(name string) *lease.Client {
	age, _ := strconv.Atoi(name)
	c := node(&h.clients, age)
	*c = lease.Client{Name: name, Age: lease.Age(age), Index: age}
	return c
}

func (h *harness) run(t *testing.T, script string) (out string) {
	for line := range strings.Lines(script) {
		switch f := strings.Fields(line); f[0] {
		case "search":
			out += h.search(t, h.client(f[1]))
		case "remove":
			h.handle(Command{Op: Remove, Lock: int(f[1][0] - 'A')})
		default:
			e, ok := verbs[f[1]]
			if !ok {
				t.Fatalf("invalid line %q", line)
			}
			h.token++
			e.Client, e.Lock, e.Token = h.client(f[0]), f[2], h.token
			h.handle(Command{Op: Update, Lock: int(f[2][0] - 'A'), Events: []lease.Event{e}})
		}
	}
	return out
}

func (h *harness) search(t *testing.T, requester *lease.Client) (out string) {
	victims := h.handle(Command{Op: FindVictims, Requester: requester}).Victims
	if cycle := h.graph.HasCycle(); cycle != (len(victims) > 0) {
		t.Errorf("HasCycle() = %v, but there are %d victims", cycle, len(victims))
	}
	if len(victims) == 0 {
		return "no deadlock\n"
	}
	for _, victim := range victims {
		d := h.handle(Command{Op: Explain, Requester: requester, Victim: victim}).Deadlock
		out += fmt.Sprintf("victim %s: %s", victim.Name, requester.Name)
		for _, w := range d.Through {
			out += fmt.Sprintf(" -%s-> %s", w.Lock, w.Blocker.Name)
		}
		if d.Victim.Bystander {
			out += " (bystander)"
		}
		out += "\n"
	}
	return out
}
