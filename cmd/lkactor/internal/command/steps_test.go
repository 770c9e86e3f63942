package command

import (
	"testing"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

func at(ts lease.Instant) lease.Operation {
	return lease.Operation{Kind: lease.Status, At: ts, Client: "c"}
}

// repeated is a repeat at ts, twice, five apart.
func repeated(ts lease.Instant, op lease.Operation) lease.Operation {
	return lease.Operation{Kind: lease.Repeat, At: ts, Repeat: &lease.Repetition{Count: 2, Step: 5, Template: op}}
}

func TestO11_StepsBackAreSeenOnce(t *testing.T) {
	endless := repeated(1, at(0))
	endless.Repeat.Step = lease.MaxMagnitude
	tests := []struct {
		name string
		ops  []lease.Operation
		want string
	}{
		{"nothing", nil, ""},
		{"forward", []lease.Operation{at(-5), at(-5), at(0), at(7)}, ""},
		{"back", []lease.Operation{at(3), at(2)}, "operation 2 is at 2, after the log had reached 3"},
		{"back twice", []lease.Operation{at(3), at(4), at(2), at(5), at(1)}, "operation 3 is at 2, after the log had reached 4"},
		{"a first instant below zero", []lease.Operation{at(-5), at(-6)}, "operation 2 is at -6, after the log had reached -5"},
		{"refused after its ts was read", []lease.Operation{{At: 9, Code: lease.InvalidTTL}, at(8)}, "operation 2 is at 8, after the log had reached 9"},
		{"refused before", []lease.Operation{at(3), {Untimed: true}, at(3)}, ""},
		{"behind the runs of a repeat", []lease.Operation{repeated(1, at(0)), at(6), at(5)}, "operation 3 is at 5, after the log had reached 6"},
		{"between them", []lease.Operation{repeated(1, at(0)), at(5)}, "operation 2 is at 5, after the log had reached 6"},
		{"runs that fail move the clock", []lease.Operation{repeated(1, lease.Operation{Code: lease.InvalidTTL}), at(5)}, "operation 2 is at 5, after the log had reached 6"},
		{"runs of no operation do not", []lease.Operation{repeated(1, lease.Operation{Untimed: true}), at(5)}, ""},
		{"a repeat that does not fit runs nothing", []lease.Operation{endless, at(1)}, ""},
		{"a repeat that is late starts at the latest", []lease.Operation{at(10), repeated(1, at(0)), at(14)}, "operation 2 is at 1, after the log had reached 10"},
	}
	for _, test := range tests {
		var c steps
		for i := range test.ops {
			c.see(&test.ops[i])
		}
		if c.back != test.want {
			t.Errorf("%s: %q, want %q", test.name, c.back, test.want)
		}
	}
}

func TestO11_ARepeatMovesTheClockFromWhereItIs(t *testing.T) {
	var c steps
	for _, op := range []lease.Operation{at(10), repeated(1, at(0))} {
		c.see(&op)
	}
	if c.latest != 15 {
		t.Errorf("the latest instant is %d, want 15", c.latest)
	}
}
