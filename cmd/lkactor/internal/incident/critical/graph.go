package critical

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// The tasks of package graph need no guessing, because their labels name the parent that ended last.
// A run that crashes or is stopped continues in another session, and the time until then is a part
// of its own.

// A task is what the labels say about a job of a graph.
type task struct {
	graph   string // the prefix NAME/ID/ of its run's tasks; empty for other jobs
	after   string // the job of its last parent, if any
	session string // of its run
}

func taskOf(session *pb.SessionInfo) task {
	labels := session.Metadata
	if labels[pb.MetadataGraphTask] == "" {
		return task{}
	}
	t := task{graph: labels[pb.MetadataGraphName] + "/" + labels[pb.MetadataGraphID] + "/"}
	if after := labels[pb.MetadataGraphAfter]; after != "" {
		t.after = t.graph + after
	}
	parents := labels[pb.MetadataParents]
	t.session = parents[strings.LastIndex(parents, " ")+1:]
	return t
}

// noteCrash is called when the session of task j has expired. The time since its last keepalive was
// not work, and the resumed run's wait for its locks is not their fault.
func (r *Run) noteCrash(j *job, e *pb.Event) {
	j.died = later(j.start, e.Silence.LastKeepalive.AsTime().In(r.now.Location()))
	for _, next := range r.open {
		if next.waiting.lock == e.Lock && next.graph == j.graph && next.session != j.session {
			next.start = r.now
			next.waits = nil
			next.waiting.From = r.now
		}
	}
}

// usualTTL is the default TTL of a session. The history has no keepalives of a job without a lease.
const usualTTL = 15 * time.Second

// noteExpiredWait is called when the session of task j has expired in a queue. It estimates when the
// task died, so that its lock is not blamed for the time since then.
func (r *Run) noteExpiredWait(j *job) {
	died := r.now.Add(-usualTTL)
	if !r.outage.To.Before(died) && r.outage.From.Before(died) { // it has put off the expiry
		died = r.outage.From.In(r.now.Location())
	}
	if j.died.IsZero() {
		j.died = later(later(j.start, j.waiting.From), died)
	}
}

// taskBefore returns the job that task j follows, and whether its run was resumed in between.
func (r *Run) taskBefore(j *job) (_ handoff, resumed bool) {
	latest := func(name string) (h handoff) {
		for _, attempt := range slices.Backward(r.attempts[name]) {
			if attempt.job.opened < j.opened {
				return attempt
			}
		}
		return h
	}
	previous, parent := latest(j.name), latest(j.after)
	h := slices.MaxFunc([]handoff{previous, parent}, func(a, b handoff) int {
		return cmp.Compare(a.opened(), b.opened())
	})
	if h.job != nil && h.job.session == j.session {
		return h, false
	}
	// The earlier run lasted until its last task ended, which need not be this task or its parent.
	h = previous
	for _, last := range r.lastTasks[j.graph] {
		if last.job.session != j.session && last.job.opened < j.opened && last.alive().After(h.alive()) {
			h = last
		}
	}
	h.at = h.alive()
	if h.at.After(j.start) { // another replica's run overlapped
		h.at = later(h.job.start, j.start)
	}
	return h, h.job != nil
}

// finishTask remembers the end of a task.
func (r *Run) finishTask(end handoff) {
	j := end.job
	r.attempts[j.name] = append(r.attempts[j.name], end)
	if r.lastTasks[j.graph] == nil {
		r.lastTasks[j.graph] = make(map[string]handoff)
	}
	if !end.alive().Before(r.lastTasks[j.graph][j.session].alive()) {
		r.lastTasks[j.graph][j.session] = end
	}
}

// opened returns 0 for no job.
func (h handoff) opened() int {
	if h.job == nil {
		return 0
	}
	return h.job.opened
}

// alive returns the last time at which the job is known to have been running.
func (h handoff) alive() time.Time {
	if h.job != nil && !h.job.died.IsZero() {
		return h.job.died
	}
	return h.at
}

func later(a, b time.Time) time.Time { return slices.MaxFunc([]time.Time{a, b}, time.Time.Compare) }
