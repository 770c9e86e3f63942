package trace

import (
	"fmt"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// deadlock describes the choice of a victim, with one sentence for each wait on its cycle.
func (t *tracer) deadlock(e *Event, d *lease.Deadlock) {
	e.Kind = Deadlock
	e.Lock = d.Lock
	e.closedBy.lock = d.Lock
	e.Text = fmt.Sprintf("the victim is %s (age %d)", escape.Quoted(e.Client), d.Victim.Age)
	if c := d.Requester; c != nil { // a resize has no requester; attributeToResize names it
		e.closedBy.client = c.Name
		e.others = []*lease.ClientInfo{c}
		e.Text = fmt.Sprintf("deadlock: the acquire by %s closed a cycle; %s", escape.Quoted(c.Name), e.Text)
	}
	if d.Unexplained {
		return
	}
	e.Text += fmt.Sprintf(", the youngest of %d", d.Count)
	e.others = append(e.others, d.Members...)
	for _, w := range d.Through {
		blocker := "held by " + escape.Quoted(w.Blocker.Name)
		// In a plain log of operations, which has no time zone, a blocker without a token is queued
		// ahead. In a server's history, a missing token means that the reader may not see the lock.
		if w.Token == 0 && t.zone == nil {
			blocker = "queued behind " + escape.Quoted(w.Blocker.Name)
		}
		e.Locks = append(e.Locks, w.Lock)
		line := fmt.Sprintf("%s waits for %s, %s", escape.Quoted(w.Waiter.Name), escape.Quoted(w.Lock), blocker)
		if w.StuckHolders > 0 {
			line += fmt.Sprintf(" (%d of its holders are deadlocked)", w.StuckHolders)
		}
		e.Cycle = append(e.Cycle, line)
	}
	if t.zone != nil && isCutOff(d) {
		e.Cycle = append(e.Cycle, "the rest of the cycle was not recorded")
	}
}

// isCutOff reports whether a cycle from a history, which records only the first waits of a long
// one, visibly ends before it returns to the victim. An age identifies a session. If the last wait
// is hidden from the reader, isCutOff cannot tell.
func isCutOff(d *lease.Deadlock) bool {
	last := d.Through[len(d.Through)-1]
	redacted := last.Token == 0
	return !redacted && last.Blocker.Age != d.Victim.Age
}
