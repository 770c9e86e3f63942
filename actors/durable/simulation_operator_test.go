package durable

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// An operator adds, replaces and removes members, one at a time. A change that the faults delay
// continues during the recovery.
type operator struct {
	rng      *rand.Rand
	trace    *trace
	fleet    *fleet
	founders int

	additions int // the number of members that have been added

	wanted []string // the names of the voters once the change is complete
	// change requests the current change from a member. It is nil if there is none.
	change  func(context.Context, *simMember) error
	leaving string // the member that the change removes, or ""
}

func newOperator(rng *rand.Rand, trace *trace, fleet *fleet, founders []string) *operator {
	return &operator{rng: rng, trace: trace, fleet: fleet, founders: len(founders), wanted: slices.Clone(founders)}
}

func (o *operator) run(ctx context.Context) {
	for o.finish(ctx) == nil && sleep(ctx, randomDuration(o.rng, simRoundTime)) {
		o.begin()
	}
}

// begin chooses a change, and starts or wipes the member that it concerns.
func (o *operator) begin() {
	size := len(o.wanted)
	name := pick(o.rng, o.wanted...)
	switch kind := o.rng.IntN(3); {
	case kind == 0 && size > 2: // two voters have no quorum without a disk
		o.trace.eventf("operator: %s loses its disk", name)
		o.fleet.wipe(name)
		o.fleet.start(name)
		o.change = func(ctx context.Context, m *simMember) error {
			return m.ReplaceMember(ctx, name, address(name))
		}

	case size < o.founders || (kind == 1 && size == o.founders):
		o.additions++
		name = fmt.Sprint(pick(o.rng, others(o.wanted)...), o.additions)
		o.trace.eventf("operator: adding %s", name)
		o.wanted = append(o.wanted, name)
		o.fleet.start(name)
		o.change = func(ctx context.Context, m *simMember) error { return m.AddMember(ctx, name, address(name)) }

	default:
		o.trace.eventf("operator: removing %s", name)
		o.wanted = slices.DeleteFunc(o.wanted, func(other string) bool { return other == name })
		o.leaving = name
		o.change = func(ctx context.Context, m *simMember) error {
			if m.Leader() == name {
				return m.TransferLeader(ctx, "")
			}
			return m.RemoveMember(ctx, name)
		}
	}
}

// finish repeats the change until every member has applied it, or returns an error when ctx ends.
func (o *operator) finish(ctx context.Context) error {
	var last error
	for !o.isComplete() {
		if m := o.fleet.random(); m != nil && o.change != nil {
			attempt, cancel := context.WithTimeout(ctx, 6*simTimeout)
			last = o.change(attempt, m)
			cancel()
			o.trace.logf("operator: %s returns %v", m.Member(), last)
		}
		if !sleep(ctx, simTimeout/2) {
			return fmt.Errorf("the voters are not %s; the last attempt returned %v", strings.Join(o.wanted, ", "), last)
		}
	}
	if o.change != nil {
		o.trace.eventf("operator: the voters are %v", o.wanted)
		o.change = nil
	}
	if o.leaving != "" {
		sleep(ctx, randomDuration(o.rng, 4*simTimeout)) // a removed member must do no harm
		o.fleet.wipe(o.leaving)
		o.leaving = ""
	}
	return nil
}

// isComplete reports whether the wanted members are running, and know each other as the voters.
// Until then, the loss of another disk could leave some of them without a quorum for good.
func (o *operator) isComplete() bool {
	var members []*simMember
	for _, m := range o.fleet.running() {
		if slices.Contains(o.wanted, m.Member()) {
			members = append(members, m)
		}
	}
	for _, m := range members {
		table := m.parts.node.Members()
		if len(table.Members) != len(o.wanted) {
			return false
		}
		for _, other := range members {
			if listed, _ := table.Find(other.parts.self.ID); !listed.Voter {
				return false
			}
		}
	}
	return len(members) == len(o.wanted)
}
