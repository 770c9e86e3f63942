package history

import (
	"slices"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file collects the claims from before a search's position, which a filter repeats.

// remember handles a line from before the search's position: an event that restates the state at
// the start of a file, or one that another file had too. The filter may have begun to follow a lock
// only with this file, so remember collects the matching claims that were not selected earlier and
// that last until the position.
func (f *filter) remember(l *line) error {
	if f.checksWrites(l) {
		f.tokens.observe(l)
	}
	if !isOfClaim(l.kind) || f.isOpen(l) {
		return nil
	}
	l.repeated = true
	index, isKnown := f.byKey[string(f.claimKey(l))]
	if !isKnown && !(startsClaim(l.kind) && f.matches(l)) {
		return nil
	}
	e, err := l.decode()
	if err != nil || !f.view.admit(e) {
		return err
	}
	if isKnown && f.remembered[index].Type == pb.EventType_EVENT_TYPE_QUEUED {
		f.dequeue(f.remembered[index])
	}
	switch key := string(f.claimKey(l)); {
	case startsClaim(l.kind):
		if l.kind == pb.EventType_EVENT_TYPE_QUEUED {
			f.enqueue(e)
		}
		e.Repeated = true
		e.Revision = 0
		e.Position = 0
		f.byKey[key] = len(f.remembered)
		f.remembered = append(f.remembered, e)
	case endsClaim(l.kind):
		delete(f.byKey, key)
	default:
		earlier := f.remembered[index]
		earlier.Until = e.Until
		earlier.Revoked = earlier.Revoked || l.kind == pb.EventType_EVENT_TYPE_REVOKED
	}
	return nil
}

// enqueue puts a request at its position, or at the end if it has none. A set (N15), or a request
// that replaces a lower version (N13), can join a queue in the middle.
func (f *filter) enqueue(e *pb.Event) {
	queue := f.queues[e.Lock]
	i := len(queue)
	if e.Position > 0 {
		i = min(i, int(e.Position-1))
	}
	f.queues[e.Lock] = slices.Insert(queue, i, e)
}

func (f *filter) dequeue(e *pb.Event) {
	queue := f.queues[e.Lock]
	i := slices.Index(queue, e)
	f.queues[e.Lock] = slices.Delete(queue, i, i+1)
}

// takeRemembered selects the claims that remember has collected. The order of repeated requests is
// that of their queue.
func (f *filter) takeRemembered() (events []*pb.Event) {
	for i, e := range f.remembered {
		key := f.claimKey(&line{head: headOf(e)})
		if index, ok := f.byKey[string(key)]; !ok || index != i {
			continue
		}
		f.open[string(key)] = true
		f.trackSession(&line{head: headOf(e)})
		if e.Type == pb.EventType_EVENT_TYPE_QUEUED {
			queue := f.queues[e.Lock]
			e = queue[0]
			f.queues[e.Lock] = queue[1:]
		}
		events = append(events, e)
	}
	if f.remembered != nil {
		f.remembered = nil
		clear(f.byKey)
		clear(f.queues)
	}
	return events
}
