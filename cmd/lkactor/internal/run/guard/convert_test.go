//go:build unix

package guard

import (
	"testing"
	"time"
)

func TestConverterAcrossSuspension(t *testing.T) {
	const (
		ttl      = 15 * time.Second
		interval = 5 * time.Second
	)
	now := reading{time.Hour, time.Now()}
	c := &Converter{ttl: ttl, base: now}
	// keepAlive simulates a keepalive during which the machine is suspended for the given time. It
	// returns the converted deadline minus the true deadline.
	keepAlive := func(suspension time.Duration) time.Duration {
		now = reading{now.shared + interval, now.local.Add(interval)}
		sent := now
		now.shared += suspension
		deadline := sent.local.Add(ttl)
		c.convertAt(now, deadline) // the wrapper polls, so it converts each deadline repeatedly
		converted := c.convertAt(now, deadline)
		trueDeadline := sent.shared + ttl
		return converted - trueDeadline
	}
	for _, suspension := range []time.Duration{3 * time.Second, 0, time.Second, 4 * time.Second} {
		for _, d := range []time.Duration{suspension, 0, 0} {
			if late := keepAlive(d); late > 0 {
				t.Fatalf("after a suspension of %v the deadline is %v too late", suspension, late)
			}
		}
		if late := keepAlive(0); late != 0 {
			t.Fatalf("a suspension of %v still costs %v three keepalives later", suspension, -late)
		}
	}
}
