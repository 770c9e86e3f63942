package lease

import "math"

// An Instant is a point in log time: seconds in a plain log, and nanoseconds in a running service
// (E1). Only differences between instants are meaningful.
type Instant int64

// A Duration is a span of log time, in the same unit as an [Instant].
type Duration int64

const (
	// Never is the deadline of something that does not expire.
	Never Instant = math.MaxInt64
	// MinInstant is the clock of a state machine before its first operation (O4).
	MinInstant Instant = math.MinInt64
)

// Add returns t+d.
func (t Instant) Add(d Duration) Instant { return t + Instant(d) }

// Sub returns t-u.
func (t Instant) Sub(u Instant) Duration { return Duration(t - u) }
