package review

import (
	"fmt"
	"strings"

	"github.com/leasekeeper/lkactor/actors/story"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// facts says how things stood by the rules, for whoever wonders about the expected answer.
func (d *difference) facts() string {
	var victims, all []string
	for _, v := range d.victims {
		victims = append(victims, fmt.Sprintf("%s (age %d)", escape.Quoted(v.Name), v.Age))
	}
	if len(victims) > 0 {
		all = append(all, "the youngest on a cycle was "+strings.Join(victims, ", then "))
	}
	switch d.op.Kind {
	case lease.Write:
		if token := d.lock(d.op.Lock).wrote; token > 0 {
			return fmt.Sprintf("the highest token of an accepted write was %d", token)
		}
		return "nothing was written before"
	case lease.Acquire, lease.Renew, lease.Release, lease.Inspect:
		own, last := d.leases[pair{d.op.Lock, d.op.Client}], d.lock(d.op.Lock).last
		if own != nil && own.reason != 0 && own != last {
			all = append(all, d.ending(own))
		}
		if last != nil {
			all = append(all, d.ending(last))
		}
		all = append(all, d.Clock.Lock(d.service.inspect(d.op.Lock)))
	}
	return strings.Join(all, "; ")
}

func (d *difference) ending(p *leasePast) string {
	return d.Clock.Ending(&story.Ending{Claim: p.Claim, Reason: p.reason, At: p.ended, By: p.endedBy})
}
