package plain

import (
	"testing"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

func TestR3_Fits(t *testing.T) {
	const limit = lease.MaxMagnitude
	for _, test := range []struct {
		count int64
		step  lease.Duration
		now   lease.Instant
		want  bool
	}{
		{1, limit, limit, true}, // a single run takes no step
		{2, 0, limit, true},
		{2, 1, limit, false},
		{2, 1, limit - 1, true},
		{2, limit, 0, true},
		{2, limit, 1, false},
		{3, limit, -limit, true}, // spans the whole range
		{3, limit, -limit + 1, false},
		{4, limit, -limit, false},
		{100_000, limit, -limit, false},
		{100_000, limit / 100_000, 0, true},
	} {
		r := Repetition{Count: test.count, Step: test.step}
		if got := r.Fits(test.now); got != test.want {
			t.Errorf("count %d, step %d: Fits(%d) = %v, want %v", test.count, test.step, test.now, got, test.want)
		}
	}
}
