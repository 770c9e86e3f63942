package replay

import (
	"fmt"

	"github.com/dustin/go-humanize/english"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/trace"
	"github.com/leasekeeper/lkactor/sequencer/plain"
)

// A validityCheck finds the invalid operations of a log, whose results do not give the reason.
type validityCheck struct {
	count    int64 // operations observed
	anyTimed bool  // at least one entry had a name and a timestamp
	invalid  int
	first    string // describes the first invalid operation, if any
}

// observe records the next operation of the log.
func (c *validityCheck) observe(op *plain.Operation) {
	c.count++
	if !op.Untimed {
		c.anyTimed = true
	}
	if op.Kind == plain.Repeat {
		op = &op.Repeat.Template
	}
	if op.Kind != plain.Invalid {
		return
	}
	if c.invalid == 0 {
		c.first = fmt.Sprintf("#%d: %s", c.count, trace.InvalidReason(op))
	}
	c.invalid++
}

// warning returns a sentence, without its period, about the named log, or "" if it is valid.
func (c *validityCheck) warning(log string) string {
	if c.invalid == 0 {
		return ""
	}
	return fmt.Sprintf("%s has %s; the first is %s", log, english.Plural(c.invalid, "invalid operation", ""), c.first)
}
