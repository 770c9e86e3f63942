package command

import (
	"fmt"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// steps follows the instants of a log to see whether it ever goes back in time (O11).
type steps struct {
	seen   int64 // operations
	set    bool  // there has been an instant
	latest lease.Instant
	back   string // where the log first went back; empty if it has not
}

// see takes the next operation of a log.
func (s *steps) see(op *lease.Operation) {
	s.seen++
	if op.Untimed {
		return
	}
	if s.set && op.At < s.latest {
		if s.back == "" {
			s.back = fmt.Sprintf("operation %d is at %d, after the log had reached %d", s.seen, op.At, s.latest)
		}
	} else {
		s.latest, s.set = op.At, true
	}
	if r := op.Repeat; op.Kind == lease.Repeat && r.Fits(s.latest) && !r.Template.Untimed {
		s.latest += lease.Instant(r.Count-1) * lease.Instant(r.Step) // its runs move the clock (R4)
	}
}
