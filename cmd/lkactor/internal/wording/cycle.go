package wording

import (
	"fmt"

	"github.com/leasekeeper/lkactor/actors/story"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// Cycle says line by line who waits for whom on the cycle that the victim of a deadlock is on.
func Cycle(d *lease.Deadlock) []string {
	cycle := d.Cycle
	if other := story.OtherCycle(d); other != nil {
		cycle = other
	}
	var lines []string
	for _, w := range cycle {
		how := fmt.Sprintf("held by %s (token %d)", name(w.Blocker.Name), w.Token)
		if w.Token == 0 {
			how = fmt.Sprintf("behind %s in the queue", name(w.Blocker.Name))
		}
		lines = append(lines, fmt.Sprintf("%s waits for %s, %s", name(w.Waiter.Name), name(w.Lock), how))
	}
	return lines
}
