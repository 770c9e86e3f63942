package history

import (
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file lets a search for problems add up the uneventful waits instead of selecting them. In a
// full pool every job waits, and decoding all their events would take most of the search's time.

// A waitFinder finds the uneventful waits in the preview of a file. Such a wait begins in the file
// and in the period, and ends there with a grant in the same queue. No deadlock or resize happens
// meanwhile. A nil waitFinder finds none.
type waitFinder struct {
	queued map[string]queuedLine // by session ID
	// lengths has the length of each uneventful wait, by the numbers of its first and last line.
	lengths map[int]time.Duration
	times   timeParser
}

type queuedLine struct {
	number int
	lock   string
	at     time.Time
}

func newWaitFinder() *waitFinder {
	return &waitFinder{queued: make(map[string]queuedLine), lengths: make(map[int]time.Duration)}
}

func (w *waitFinder) nextFile() {
	if w != nil {
		clear(w.queued)
		clear(w.lengths)
	}
}

// preview looks at the next line of a search for the period between from and to.
func (w *waitFinder) preview(l *line, from, to time.Time) {
	if w == nil || l.repeated {
		return
	}
	switch {
	case l.kind == pb.EventType_EVENT_TYPE_QUEUED && !l.hasSince: // with since, it continues a wait
		if at := w.times.parse(l.time); !at.Before(from) {
			w.queued[string(l.session)] = queuedLine{l.number, string(l.lock), at}
		}
	case l.kind == pb.EventType_EVENT_TYPE_WITHDRAWN:
		delete(w.queued, string(l.session))
	case l.kind == pb.EventType_EVENT_TYPE_GRANTED && l.hasSince:
		start, ok := w.queued[string(l.session)]
		if !ok || start.lock != string(l.lock) {
			return
		}
		delete(w.queued, string(l.session))
		if at := w.times.parse(l.time); at.After(start.at) && (to.IsZero() || !at.After(to)) {
			w.lengths[start.number] = at.Sub(start.at)
			w.lengths[l.number] = at.Sub(start.at)
		}
	case l.kind == pb.EventType_EVENT_TYPE_DEADLOCK, isResize(l.kind):
		clear(w.queued)
	}
}

// length returns the length of the uneventful wait that l begins or ends, or 0 if there is none.
func (w *waitFinder) length(l *line) time.Duration {
	if w == nil {
		return 0
	}
	return w.lengths[l.number]
}

// omittedWait returns the length of the wait that l ends, if the filter has left its start out and
// the user may see it. Otherwise it returns 0. It must be called before selected.
func (f *filter) omittedWait(l *line) time.Duration {
	if l.kind != pb.EventType_EVENT_TYPE_GRANTED || !l.hasSince {
		return 0
	}
	length := f.waits.length(l)
	if length == 0 || f.isOpen(l) || !f.mayBeVisible(l.lock) {
		return 0
	}
	return length
}

// addWait adds a wait to the totals of the current response.
func (p *pager) addWait(lock []byte, length time.Duration) {
	total := p.waits[string(lock)]
	if total == nil {
		total = &pb.WaitTotal{Lock: string(lock), Longest: new(durationpb.Duration)}
		p.waits[total.Lock] = total
		p.page.Waits = append(p.page.Waits, total)
		p.pageSize += len(lock) + waitTotalBytes
	}
	total.Count++
	total.Seconds += length.Seconds()
	if length > total.Longest.AsDuration() {
		total.Longest = durationpb.New(length)
	}
	p.grow(0)
}
