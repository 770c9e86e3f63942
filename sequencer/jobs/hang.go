package jobs

import (
	"fmt"
	"strings"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file finds the jobs that are stuck behind a run that hangs. A refusal or a wait is no
// failure, so nothing else would draw attention to them.

// Hangs reports whether a run that has kept other runs from a lock for the time held is taken to
// hang. longest is the longest work of a run of its job that went well, or 0 if none is known.
//
// A run hangs after an hour, or after twice its longest work if that is more. A short job hangs
// sooner: after ten times its longest work, but at least a minute.
func Hangs(held, longest time.Duration) bool {
	limit := max(time.Hour, 2*longest)
	if longest > 0 {
		limit = min(limit, max(time.Minute, 10*longest))
	}
	return held >= limit
}

// A holder is the latest run to be granted a lock, among those that still hold it.
type holder struct {
	run   *Run
	since time.Time
}

// holders returns the holder of each lock. A pool whose other slots change hands is not stuck.
func holders(open []*Run) map[string]holder {
	byLock := make(map[string]holder)
	for _, r := range open {
		for _, lock := range r.held {
			if other, ok := byLock[string(lock.name)]; !ok || lock.since.After(other.since) {
				byLock[string(lock.name)] = holder{r, lock.since}
			}
		}
	}
	return byLock
}

// findObstacle notes what has refused the job's latest run, or a run that hangs ahead of one.
func (t *Table) findObstacle(e *entry, byLock map[string]holder, now time.Time) {
	if e.refusals > 0 {
		e.obstacle, e.stuck = t.obstacle(e.last, byLock, now)
	}
	for _, r := range e.open {
		switch {
		case e.stuck:
			return
		case r.refusing != nil:
			e.obstacle, e.stuck = r.refusal()
		case r.request == queued && e.isOwn(r) && r.label(pb.MetadataStandby) == "":
			if text, hangs := t.obstacle(r, byLock, now); hangs {
				e.obstacle = text
				e.stuck = true
			}
		}
	}
}

// obstacle describes the run that r is waiting for or was refused by, if it still has the lock.
func (t *Table) obstacle(r *Run, byLock map[string]holder, now time.Time) (text string, hangs bool) {
	h, isHeld := byLock[string(r.lock)]
	wasRefused := r.request == refused && !r.waitChanged.Before(h.since)
	if !isHeld || r.request != queued && !wasRefused {
		return "", false
	}
	longest := t.unselected[string(h.run.name)]
	if job := t.rows[string(h.run.name)]; job != nil {
		longest = job.longest
	}
	held := between(h.since, now)
	text = fmt.Sprintf("%q has held %q for %s", h.run.name, r.lock, shortDuration(held))
	return text, Hangs(held, longest)
}

func shortDuration(d time.Duration) string {
	if d < time.Hour {
		return d.Round(time.Second).String()
	}
	return strings.TrimSuffix(d.Round(time.Minute).String(), "0s")
}
