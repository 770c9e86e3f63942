//go:build unix

package guard

import (
	"time"
)

// A Converter converts the deadlines of a lease from Go's monotonic clock to [Now].
//
// Go's clock stops while the machine is suspended, but the server's clock does not. Each suspension
// therefore changes the offset between Go's clock and Now.
//
// A deadline is the send time of a request plus the remaining time of the lease, so it must be
// converted with an offset that was measured before the request was sent. An offset that was
// measured later could extend the lease by the length of a suspension. Always using the first
// offset would be safe, but every suspension would shorten all later deadlines.
//
// The Converter therefore adopts a newer offset only when a deadline proves that its request was
// sent after that offset was measured.
type Converter struct {
	ttl       time.Duration
	base      reading // taken before the request behind the current deadline was sent
	candidate reading // the next base
}

// A reading is one instant on both clocks.
type reading struct {
	shared time.Duration // the result of Now
	local  time.Time
}

// read samples both clocks. It calls Now first, so that a pause between the two calls can only
// shorten a deadline.
func read() reading { return reading{shared: Now(), local: time.Now()} }

func (r reading) convert(t time.Time) time.Duration { return r.shared + t.Sub(r.local) }

// NewConverter returns a Converter for a session with the given TTL. It accounts only for later
// suspensions, because the client confirms a grant for which it has waited.
func NewConverter(ttl time.Duration) *Converter { return &Converter{ttl: ttl, base: read()} }

// Convert returns deadline on the clock of [Now]. Shortly after a suspension, the result may be too
// early. Deadlines must not decrease from call to call. Convert is not safe for concurrent use.
func (c *Converter) Convert(deadline time.Time) time.Duration { return c.convertAt(read(), deadline) }

func (c *Converter) convertAt(now reading, deadline time.Time) time.Duration {
	if c.candidate.local.IsZero() {
		c.candidate = now
	}
	// A request that was sent before the candidate was read cannot have extended the lease this
	// far. The deadline therefore comes from a later request, and the candidate is safe to use.
	if c.base.convert(deadline) > c.candidate.shared+c.ttl {
		c.base = c.candidate
		c.candidate = now
	}
	return c.base.convert(deadline)
}
