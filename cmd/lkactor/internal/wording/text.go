package wording

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/leasekeeper/lkactor/actors/story"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/oplog"
)

// Text adds the lines of an event to buf: the instant at which it happened, the
// operation, the lock, and what happened; for a deadlock the cycle on lines of its
// own.
func (c *Clock) Text(buf []byte, e *story.Event) []byte {
	lock := ""
	if e.Lock != "" {
		lock = name(e.Lock) + ": "
	}
	buf = fmt.Appendf(buf, "%*s  %-5s %s%s", c.width(), c.Instant(e.At), Place(e.Place), lock, c.Told(e))
	buf = append(buf, '\n')
	if e.Kind == story.Deadlock {
		margin := strings.Repeat(" ", c.width()+8)
		for _, line := range Cycle(e.Deadlock) {
			buf = fmt.Appendf(buf, "%s  %s\n", margin, line)
		}
	}
	return buf
}

// Told is the [Clock.Sentence] of an event and, where it was noticed late, by what.
func (c *Clock) Told(e *story.Event) string {
	if !e.Late() {
		return c.Sentence(e)
	}
	return fmt.Sprintf("%s (noticed at %s by the %s)", c.Sentence(e), c.Short(e.Noticed), doing(e))
}

// doing names the kind of the operation in hand; of one that failed a check of its form it
// is what was asked for, if there is such a kind.
func doing(e *story.Event) string {
	switch {
	case e.Doing != lease.Refused:
		return e.Doing.String()
	case e.Form != nil && e.Form.Kind != lease.Refused:
		return e.Form.Kind.String()
	}
	return "operation"
}

// Sentence says what happened, the lock left out.
func (c *Clock) Sentence(e *story.Event) string {
	switch e.Kind {
	case story.Granted:
		return c.granted(e)
	case story.Queued:
		return c.queued(e)
	case story.Renewed:
		verb := "renewed"
		if e.Shortened() {
			verb = "renewed and shortened"
		}
		return fmt.Sprintf("%s %s token %d: until %s instead of %s", name(e.Client), verb, e.Token, c.Short(e.Until), c.Short(e.Was))
	case story.Lapsed, story.Released, story.Withdrawn:
		when := "after " + c.Span(e.Since, e.At)
		if e.Kind == story.Withdrawn {
			return ended(e.Client, 0, e.Reason, operator(e), when)
		}
		return ended(e.Client, e.Token, e.Reason, operator(e), when)
	case story.Deadlock:
		d := e.Deadlock
		if d.Unexplained {
			return fmt.Sprintf("deadlock: the acquire by %s closes very many cycles; %s (age %d) has to be aborted, too", name(d.Requester.Name), name(e.Client), e.Age)
		}
		return fmt.Sprintf("deadlock: the acquire by %s closes a cycle; %s (age %d) has to be aborted, the youngest of %d clients on cycles with %s",
			name(d.Requester.Name), name(e.Client), e.Age, d.Count, name(d.Requester.Name))
	case story.Aborted:
		return fmt.Sprintf("%s (age %d) is aborted and unregistered", name(e.Client), e.Age)
	case story.Failed:
		return c.failed(e)
	case story.Repeated:
		return "the repeat has ended: " + c.answer(e)
	}
	return c.other(e)
}

// other is for what concerns stores, questions and operators.
func (c *Clock) other(e *story.Event) string {
	switch e.Kind {
	case story.Wrote:
		if e.Value == "" {
			return fmt.Sprintf("delete of %s under token %d%s accepted", name(e.Key), e.Token, owner(e.Owner))
		}
		return fmt.Sprintf("write of %s under token %d%s accepted, with the value %s", name(e.Key), e.Token, owner(e.Owner), name(e.Value))
	case story.Refused:
		return fmt.Sprintf("write of %s under token %d%s refused as stale: %s", name(e.Key), e.Token, owner(e.Owner), c.Newer(e.Newer))
	case story.Read:
		if e.Value == "" {
			return fmt.Sprintf("read of %s: nothing is stored", name(e.Key))
		}
		return fmt.Sprintf("read of %s gives %s", name(e.Key), name(e.Value))
	case story.Inspected:
		return "inspected: " + c.Lock(e.Result.Detail.Lock)
	case story.Reported:
		return fmt.Sprintf("status of %s: %s", name(e.Client), c.client(e.Result.Detail.Client))
	case story.SessionOpened:
		return sessionOpened(e)
	case story.SessionEnded:
		return fmt.Sprintf("session %s %s", name(e.Client), strings.TrimPrefix(e.Reason.String(), "session "))
	case story.Revoked:
		by := operator(e)
		if e.Reason == lease.CauseDeadlockVictim {
			by = "the deadlock"
		}
		return fmt.Sprintf("%s revoked token %d of %s, which expires at %s", by, e.Token, name(e.Client), c.Short(e.Until))
	case story.MinHoldStarted:
		return fmt.Sprintf("the minimum hold of token %d blocks the lock until %s", e.Token, c.Short(e.Until))
	case story.MinHoldEnded:
		return fmt.Sprintf("the minimum hold of token %d ended (%s)", e.Token, e.Reason)
	case story.Differs:
		return fmt.Sprintf("production answered the %s with %s; right is %s", doing(e), Answer(e.Recorded), Answer(e.Right))
	}
	return e.Kind.String()
}

func sessionOpened(e *story.Event) string {
	text := fmt.Sprintf("session %s opened", name(e.Client))
	if e.By != "" {
		text += " by user " + name(e.By)
	}
	for _, key := range slices.Sorted(maps.Keys(e.Metadata)) {
		text += ", " + name(key+"="+e.Metadata[key])
	}
	return text
}

// operator names who did it, where the log does.
func operator(e *story.Event) string {
	if e.By == "" {
		return "an operator"
	}
	return "the operator " + name(e.By)
}

func (c *Clock) granted(e *story.Event) string {
	lent := fmt.Sprintf("%stoken %d until %s", shared(e.Mode), e.Token, c.Short(e.Until))
	switch {
	case e.Operation == 0:
		return fmt.Sprintf("granted to %s before this file begins: %s", name(e.Client), lent)
	case !e.FromQueue:
		return fmt.Sprintf("granted to %s at once: %s", name(e.Client), lent)
	case e.Cause == nil:
		return fmt.Sprintf("handed over to %s: %s, after %s in the queue", name(e.Client), lent, c.Span(e.Since, e.At))
	}
	return fmt.Sprintf("handed over to %s: %s, after %s in the queue, because %s", name(e.Client), lent, c.Span(e.Since, e.At), c.Ending(e.Cause))
}

func (c *Clock) queued(e *story.Event) string {
	if e.Operation == 0 {
		return fmt.Sprintf("%s queued before this file begins, and is at position %d", name(e.Client), e.Position)
	}
	behind := "waiting for " + c.holders(e)
	if e.HolderCount == 0 {
		behind = "waiting for a minimum hold"
	}
	if e.Behind != nil {
		behind = "right behind " + name(e.Behind.Client) + ", which waits, too"
	}
	return fmt.Sprintf("%s queued at position %d%s, %s", name(e.Client), e.Position, wants(e.Mode), behind)
}

// holders lists who holds the lock of an event.
func (c *Clock) holders(e *story.Event) string {
	var held []string
	for i := range e.Holders {
		held = append(held, c.Lease(&e.Holders[i]))
	}
	return listed(held, e.HolderCount)
}

func wants(m lease.Mode) string {
	if m == lease.Shared {
		return " to share"
	}
	return ""
}

// failed says that an operation was refused, and what its sender may not have known.
func (c *Clock) failed(e *story.Event) string {
	by := ""
	if e.Client != "" {
		by = " by " + name(e.Client)
	}
	if e.Live {
		return fmt.Sprintf("%s%s failed: %s", e.Request, by, Answer(e.Message))
	}
	text := fmt.Sprintf("%s%s refused, %v", doing(e), by, e.Code)
	if why := c.because(e); why != "" {
		text += ": " + why
	}
	return text
}

// because says why an operation was refused; empty where the code says it all.
func (c *Clock) because(e *story.Event) string {
	switch {
	case e.Form != nil:
		return fmt.Sprintf("%s (%s)", Form(e.Form), e.Form.Rule)
	case e.Claim != nil:
		return fmt.Sprintf("%s %s", name(e.Claim.Client), c.Claim(e.Claim))
	case e.Code == lease.NotHolder && e.Cause != nil:
		return c.Ending(e.Cause)
	case e.Code == lease.NotHolder:
		return name(e.Client) + " never held or awaited the lock"
	}
	return ""
}

// Form says what is wrong with the form of an operation.
func Form(f *lease.Form) string {
	if f.Given == "" {
		return f.Part + " " + f.Fault
	}
	return f.Part + " " + Answer(f.Given) + " " + f.Fault
}

// Newer says which write keeps older ones out.
func (c *Clock) Newer(w *story.Write) string {
	if w.By.Operation == 0 {
		return fmt.Sprintf("the store accepts only tokens from %d", w.Token)
	}
	return fmt.Sprintf("a write under token %d%s was accepted at %s (%s)", w.Token, owner(w.Owner), c.Short(w.At), Place(w.By))
}

// answer gives a result as results are written.
func (c *Clock) answer(e *story.Event) string {
	return Answer(string(oplog.AppendResult(nil, e.Result)))
}

// Lock says who holds a lock and who waits for it.
func (c *Clock) Lock(v *lease.LockView) string {
	var holders, queue []string
	for _, h := range v.Holders {
		holders = append(holders, c.Lease(&story.Claim{Client: h.Client, Mode: h.Mode, Token: h.Token, Until: h.ExpiresAt}))
	}
	for _, w := range v.Queue {
		queue = append(queue, name(w.Client)+wants(w.Mode))
	}
	text := "nobody holds the lock"
	if len(holders) > 0 {
		text = "held by " + listed(holders, len(holders))
	}
	if len(queue) > 0 {
		text += "; in the queue " + listed(queue, len(queue))
	}
	return text
}

func (c *Clock) client(v *lease.ClientView) string {
	if v.Age == 0 {
		return "not registered"
	}
	text := fmt.Sprintf("age %d", v.Age)
	var holds []string
	for _, h := range v.Holds {
		holds = append(holds, fmt.Sprintf("%s (%stoken %d until %s)", name(h.Lock), shared(h.Mode), h.Token, c.Short(h.ExpiresAt)))
	}
	if len(holds) > 0 {
		text += ", holds " + listed(holds, len(holds))
	}
	if v.Waiting != "" {
		text += ", waits for " + name(v.Waiting)
	}
	return text
}
