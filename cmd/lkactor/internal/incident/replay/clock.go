package replay

import (
	"fmt"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/plain"
)

// A ClockCheck finds the first operation in a log that has a timestamp in the past. The engine
// treats such a timestamp as the current time (O11), so the results would be surprising
// without a warning.
type ClockCheck struct {
	count   int64 // operations observed
	started bool  // latest is valid
	latest  lease.Instant
	warning string // describes the first such operation, if any
}

// Warning returns a sentence, without its period, about the named log, or "" if it is in order.
func (c *ClockCheck) Warning(log string) string {
	if c.warning == "" {
		return ""
	}
	return fmt.Sprintf("%s goes back in time: %s; the clock never moves backward (O11)", log, c.warning)
}

// Observe records the next operation of the log.
func (c *ClockCheck) Observe(op *plain.Operation) {
	c.count++
	if op.Untimed {
		return
	}
	if c.started && op.At < c.latest {
		if c.warning == "" {
			c.warning = fmt.Sprintf("operation %d is at %d, after the log had reached %d", c.count, op.At, c.latest)
		}
	} else {
		c.latest = op.At
		c.started = true
	}
	// A repeat runs its template Count times, Step apart, and each run advances the clock, so the
	// next operation must be compared with the last run (R4). There are two exceptions. A repeat
	// that would end beyond the largest timestamp is rejected, and runs nothing. A template with an
	// unknown name fails before it can move the clock.
	r := op.Repeat
	if op.Kind == plain.Repeat && r.Fits(c.latest) && !r.Template.Untimed {
		c.latest += lease.Instant(r.Count-1) * lease.Instant(r.Step)
	}
}
