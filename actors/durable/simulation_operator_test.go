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
	rng   *rand.Rand
	trace *trace
	fleet *fleet
	usual int // the number of voters stays within one of this

	additions int  // the number of members that have been added
	single    bool // the only member runs as a single server

	wanted []string // the names of the voters once the change is complete
	// change requests the current change from a member. It is nil if there is none.
	change  func(context.Context, *simMember) error
	leaving string // the member that the change removes, or ""
}

func newOperator(rng *rand.Rand, trace *trace, fleet *fleet, founders []string) *operator {
	return &operator{
		rng:    rng,
		trace:  trace,
		fleet:  fleet,
		usual:  max(len(founders), 2),
		single: len(founders) == 1,
		wanted: slices.Clone(founders),
	}
}

// isSmall reports whether the cluster stays between one and three voters.
func (o *operator) isSmall() bool { return o.usual == 2 }

func (o *operator) run(ctx context.Context) {
	maxPause := simRoundTime
	if o.isSmall() {
		maxPause /= 3
	}
	for o.finish(ctx) == nil && sleep(ctx, randomDuration(o.rng, maxPause)) {
		size := len(o.wanted)
		switch kind := o.rng.IntN(3); {
		case kind == 0 && size > 2: // two voters have no quorum without a disk
			o.beginReplacement()
		case size < o.usual || (kind == 1 && size == o.usual):
			o.beginAddition()
		default:
			o.beginRemoval()
		}
	}
}

func (o *operator) beginReplacement() {
	name := pick(o.rng, o.wanted...)
	o.trace.eventf("operator: %s loses its disk", name)
	o.fleet.wipe(name)
	o.fleet.start(name)
	o.change = func(ctx context.Context, m *simMember) error { return m.ReplaceMember(ctx, name, address(name)) }
}

func (o *operator) beginAddition() {
	o.additions++
	name := fmt.Sprint(pick(o.rng, others(o.wanted)...), o.additions)
	o.trace.eventf("operator: adding %s", name)
	o.wanted = append(o.wanted, name)
	if o.single { // it needs a port, and may be given the full list or only its own address
		o.single = false
		o.fleet.list(pick(o.rng, o.wanted, nil)...)
		o.fleet.restart(o.wanted[0])
	}
	o.fleet.start(name)
	o.change = func(ctx context.Context, m *simMember) error { return m.AddMember(ctx, name, address(name)) }
}

func (o *operator) beginRemoval() {
	name := pick(o.rng, o.wanted...)
	o.trace.eventf("operator: removing %s", name)
	o.wanted = slices.DeleteFunc(o.wanted, func(other string) bool { return other == name })
	o.leaving = name
	if len(o.wanted) == 1 {
		o.fleet.list() // the last member would wait for the listed ones at each start
	}
	o.change = func(ctx context.Context, m *simMember) error {
		if m.Leader() == name {
			return m.TransferLeader(ctx, "")
		}
		return m.RemoveMember(ctx, name)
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
	if o.leaving == "" {
		return nil
	}
	sleep(ctx, randomDuration(o.rng, 4*simTimeout)) // a removed member must do no harm
	o.fleet.wipe(o.leaving)
	o.leaving = ""
	if len(o.wanted) == 1 && o.rng.IntN(2) == 0 {
		o.trace.eventf("operator: %s becomes a single server", o.wanted[0])
		o.single = true
		o.fleet.list(o.wanted...)
		o.fleet.restart(o.wanted[0])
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
