package replay

import (
	"testing"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

func at(ts lease.Instant) lease.Operation {
	return lease.Operation{Kind: lease.Status, At: ts, Client: "c"}
}

// repeated returns an operation that runs op at ts and at ts+5.
func repeated(ts lease.Instant, op lease.Operation) lease.Operation {
	repeat := &lease.Repetition{Count: 2, Step: 5, Template: op}
	return lease.Operation{Kind: lease.Repeat, At: ts, Repeat: repeat}
}

func TestO11_FirstBackwardTimestampIsReported(t *testing.T) {
	overflowing := repeated(1, at(0))
	overflowing.Repeat.Step = lease.MaxMagnitude
	tests := []struct {
		name string
		ops  []lease.Operation
		want string
	}{
		{"empty log", nil, ""},
		{"forward", []lease.Operation{at(-5), at(-5), at(0), at(7)}, ""},
		{"backward", []lease.Operation{at(3), at(2)}, "operation 2 is at 2, after the log had reached 3"},
		{
			"backward twice", []lease.Operation{at(3), at(4), at(2), at(5), at(1)},
			"operation 3 is at 2, after the log had reached 4",
		},
		{
			"negative timestamps", []lease.Operation{at(-5), at(-6)},
			"operation 2 is at -6, after the log had reached -5",
		},
		{
			"invalid operation with a timestamp", []lease.Operation{{At: 9, Code: lease.InvalidTTL}, at(8)},
			"operation 2 is at 8, after the log had reached 9",
		},
		{"invalid operation without a timestamp", []lease.Operation{at(3), {Untimed: true}, at(3)}, ""},
		{
			"after a repeat", []lease.Operation{repeated(1, at(0)), at(6), at(5)},
			"operation 3 is at 5, after the log had reached 6",
		},
		{
			"during a repeat", []lease.Operation{repeated(1, at(0)), at(5)},
			"operation 2 is at 5, after the log had reached 6",
		},
		{
			"repeat of an invalid operation",
			[]lease.Operation{repeated(1, lease.Operation{Code: lease.InvalidTTL}), at(5)},
			"operation 2 is at 5, after the log had reached 6",
		},
		{
			"repeat of an unknown operation", []lease.Operation{repeated(1, lease.Operation{Untimed: true}), at(5)},
			"",
		},
		{"repeat that overflows", []lease.Operation{overflowing, at(1)}, ""},
		{
			"repeat in the past", []lease.Operation{at(10), repeated(1, at(0)), at(14)},
			"operation 2 is at 1, after the log had reached 10",
		},
	}
	for _, test := range tests {
		var c clockCheck
		for i := range test.ops {
			c.observe(&test.ops[i])
		}
		if c.warning != test.want {
			t.Errorf("%s: got %q, want %q", test.name, c.warning, test.want)
		}
	}
}

func TestO11_LateRepeatStartsAtCurrentTime(t *testing.T) {
	var c clockCheck
	for _, op := range []lease.Operation{at(10), repeated(1, at(0))} {
		c.observe(&op)
	}
	if c.latest != 15 {
		t.Errorf("latest = %d, want 15", c.latest)
	}
}
