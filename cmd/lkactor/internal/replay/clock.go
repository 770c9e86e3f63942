package replay

import (
	"fmt"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// A clockCheck finds the first operation in a log that has a timestamp in the past (O11).
type clockCheck struct {
	count   int64 // operations observed
	started bool  // latest is valid
	latest  lease.Instant
	warning string // describes the first such operation, if any
}

// observe records the next operation of the log.
func (s *clockCheck) observe(op *lease.Operation) {
	s.count++
	if op.Untimed {
		return
	}
	if s.started && op.At < s.latest {
		if s.warning == "" {
			s.warning = fmt.Sprintf("operation %d is at %d, after the log had reached %d", s.count, op.At, s.latest)
		}
	} else {
		s.latest, s.started = op.At, true
	}
	if r := op.Repeat; op.Kind == lease.Repeat && r.Fits(s.latest) && !r.Template.Untimed {
		s.latest += lease.Instant(r.Count-1) * lease.Instant(r.Step) // each iteration advances the clock (R4)
	}
}
