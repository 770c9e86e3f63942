//go:build unix

package guard

import (
	"time"
)

// A Converter converts the deadlines of a lease from Go's monotonic clock to [Now].
//
// Go's clock stops while the machine is suspended, but the server's does not. A deadline is the
// send time of a request plus the remaining time of the lease, so it must be converted with the
// offset that the clocks had before that request was sent. A later offset would extend the lease by
// the suspension. A fixed one would be safe, but would charge every suspension to all later
// deadlines. The Converter therefore adopts a newer offset only when a deadline proves that its
// request was sent after that offset was measured.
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
func read() reading { return reading{Now(), time.Now()} }

func (r reading) convert(t time.Time) time.Duration { return r.shared + t.Sub(r.local) }

// NewConverter returns a Converter for a session with the given TTL. Call it before acquiring.
func NewConverter(ttl time.Duration) *Converter { return &Converter{ttl: ttl, base: read()} }

// Convert returns deadline on the clock of [Now]. Shortly after a suspension, the result may be too
// early. Deadlines must not decrease from call to call. Convert is not safe for concurrent use.
func (c *Converter) Convert(deadline time.Time) time.Duration { return c.convertAt(read(), deadline) }

func (c *Converter) convertAt(now reading, deadline time.Time) time.Duration {
	if c.candidate.local.IsZero() {
		c.candidate = now
	}
	// No request sent before the candidate was read can have extended the lease this far.
	if c.base.convert(deadline) > c.candidate.shared+c.ttl {
		c.base, c.candidate = c.candidate, now
	}
	return c.base.convert(deadline)
}
