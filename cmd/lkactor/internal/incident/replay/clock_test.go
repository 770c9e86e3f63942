package replay

import (
	"testing"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/plain"
)

func at(ts lease.Instant) plain.Operation {
	return plain.Operation{Kind: plain.Status, At: ts, Client: "c"}
}

// repeated returns an operation that runs op at ts and at ts+5.
func repeated(ts lease.Instant, op plain.Operation) plain.Operation {
	repeat := &plain.Repetition{Count: 2, Step: 5, Template: op}
	return plain.Operation{Kind: plain.Repeat, At: ts, Repeat: repeat}
}

func TestO11_FirstBackwardTimestampIsReported(t *testing.T) {
	overflowing := repeated(1, at(0))
	overflowing.Repeat.Step = lease.MaxMagnitude
	tests := []struct {
		name string
		ops  []plain.Operation
		want string
	}{
		{"empty log", nil, ""},
		{"forward", []plain.Operation{at(-5), at(-5), at(0), at(7)}, ""},
		{"backward", []plain.Operation{at(3), at(2)}, "operation 2 is at 2, after the log had reached 3"},
		{
			"backward twice", []plain.Operation{at(3), at(4), at(2), at(5), at(1)},
			"operation 3 is at 2, after the log had reached 4",
		},
		{
			"negative timestamps", []plain.Operation{at(-5), at(-6)},
			"operation 2 is at -6, after the log had reached -5",
		},
		{
			"invalid operation with a timestamp", []plain.Operation{{At: 9, Code: plain.InvalidTTL}, at(8)},
			"operation 2 is at 8, after the log had reached 9",
		},
		{"invalid operation without a timestamp", []plain.Operation{at(3), {Untimed: true}, at(3)}, ""},
		{
			"after a repeat", []plain.Operation{repeated(1, at(0)), at(6), at(5)},
			"operation 3 is at 5, after the log had reached 6",
		},
		{
			"during a repeat", []plain.Operation{repeated(1, at(0)), at(5)},
			"operation 2 is at 5, after the log had reached 6",
		},
		{
			"repeat of an invalid operation",
			[]plain.Operation{repeated(1, plain.Operation{Code: plain.InvalidTTL}), at(5)},
			"operation 2 is at 5, after the log had reached 6",
		},
		{
			"repeat of an unknown operation", []plain.Operation{repeated(1, plain.Operation{Untimed: true}), at(5)},
			"",
		},
		{"repeat that overflows", []plain.Operation{overflowing, at(1)}, ""},
		{
			"repeat in the past", []plain.Operation{at(10), repeated(1, at(0)), at(14)},
			"operation 2 is at 1, after the log had reached 10",
		},
	}
	for _, test := range tests {
		var c ClockCheck
		for i := range test.ops {
			c.Observe(&test.ops[i])
		}
		if c.warning != test.want {
			t.Errorf("%s: got %q, want %q", test.name, c.warning, test.want)
		}
	}
}

func TestO11_LateRepeatStartsAtCurrentTime(t *testing.T) {
	var c ClockCheck
	for _, op := range []plain.Operation{at(10), repeated(1, at(0))} {
		c.Observe(&op)
	}
	if c.latest != 15 {
		t.Errorf("latest = %d, want 15", c.latest)
	}
}
