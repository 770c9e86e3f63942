package trace

import (
	"fmt"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// deadlock fills in e for the choice of a victim: e.Text names the victim, and e.Cycle has one
// sentence for each wait on its cycle.
func (t *tracer) deadlock(e *Event, d *lease.Deadlock) {
	e.Kind = Deadlock
	e.Lock = d.Lock
	e.closedBy.lock = d.Lock
	e.Text = fmt.Sprintf("the victim is %s (age %d)", escape.Quoted(e.Client), d.Victim.Age)
	// Resizing a pool can close a cycle too. There is then no requester, and attributeToResize adds
	// the cause to the text.
	if c := d.Requester; c != nil {
		e.closedBy.client = c.Name
		e.Text = fmt.Sprintf("deadlock: the acquire by %s closed a cycle; %s", escape.Quoted(c.Name), e.Text)
	}
	// If a request has many victims, only the first ones come with their cycle.
	if d.Unexplained {
		return
	}
	e.Text += fmt.Sprintf(", the youngest of %d", d.Count)
	for _, w := range d.Through {
		blocker := "held by " + escape.Quoted(w.Blocker.Name)
		// In a plain log, a blocker without a token is queued ahead. In a history, a missing token
		// means that the user is not allowed to see the lock.
		if w.Token == 0 && !t.isHistory {
			blocker = "queued behind " + escape.Quoted(w.Blocker.Name)
		}
		line := fmt.Sprintf("%s waits for %s, %s", escape.Quoted(w.Waiter.Name), escape.Quoted(w.Lock), blocker)
		if w.StuckHolders > 0 {
			line += fmt.Sprintf(" (%d of its holders are deadlocked)", w.StuckHolders)
		}
		e.Cycle = append(e.Cycle, line)
	}
	if t.isHistory && isCutOff(d) {
		e.Cycle = append(e.Cycle, "the rest of the cycle was not recorded")
	}
}

// isCutOff reports whether d lacks the end of its cycle. A history records only the first waits of
// a long cycle, and a complete one ends at the victim. Sessions are compared by age, which is
// unique. If the user may not see the last wait, isCutOff cannot tell and returns false.
func isCutOff(d *lease.Deadlock) bool {
	last := d.Through[len(d.Through)-1]
	redacted := last.Token == 0
	return !redacted && last.Blocker.Age != d.Victim.Age
}
