package critical

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A Period is a span of wall-clock time.
type Period struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
}

func (p Period) length() Seconds { return Seconds(p.To.Sub(p.From)) }

// Seconds is a duration that JSON shows as a number of seconds.
type Seconds time.Duration

// MarshalJSON implements [json.Marshaler].
func (s Seconds) MarshalJSON() ([]byte, error) {
	return strconv.AppendFloat(nil, time.Duration(s).Seconds(), 'f', -1, 64), nil
}

// A Path is the critical path of a run. Worked, Waits, Between and Restart add up to Total.
type Path struct {
	Prefix string `json:"prefix"`
	Period
	JobCount int `json:"job_count"` // in the whole run

	Total   Seconds `json:"total_seconds"`
	Worked  Seconds `json:"worked_seconds"`
	Waits   []Wait  `json:"waits"` // longest first
	Between Seconds `json:"between_seconds"`
	Restart Seconds `json:"restart_seconds,omitzero"` // from a graph's crash or stop until it resumed
	Steps   []Step  `json:"path"`                     // oldest first

	// These say how the period or the history falls short of the whole run.
	BeganEarlier bool     `json:"began_earlier,omitzero"`
	OpenJobs     int      `json:"open_jobs,omitzero"` // that had not ended by To
	Gaps         []Period `json:"gaps,omitzero"`      // also outside Period, because they may hide jobs
}

// A Step is one job of a path. All its time counts as work, except for the time in queues.
type Step struct {
	Name      string `json:"client"`
	SessionID string `json:"session_id"`
	Period
	Waited Seconds `json:"waited_seconds"`
	Worked Seconds `json:"worked_seconds"`
	Waits  []Wait  `json:"waits"` // longest first

	// AfterLock is the lock that shows that the job depends on the previous step. Guess is set if
	// there is no such lock. The first step has neither, and neither has a Task of a graph.
	AfterLock string `json:"after_lock,omitzero"`
	Guess     bool   `json:"guess,omitzero"`
	Task      bool   `json:"task,omitzero"`

	stays []wait
}

// A Wait is the total time in the queue of one lock.
type Wait struct {
	Lock    string  `json:"lock"`
	Seconds Seconds `json:"seconds"`
}

// Path returns the critical path up to the given time, or nil if the run has no job. The caller
// must add no events afterwards.
func (r *Run) Path(until time.Time) *Path {
	p := &Path{Prefix: r.prefix, OpenJobs: len(r.open), Gaps: r.Gaps}
	if p.OpenJobs > 0 {
		r.finishAll(until)
	}
	if len(r.ended) == 0 {
		return nil
	}
	last := r.ended[len(r.ended)-1]
	p.Period = Period{From: last.at, To: last.at}
	p.JobCount = len(r.ended)
	for _, h := range r.ended {
		if h.job.start.Before(p.From) {
			p.From = h.job.start
		}
	}
	p.BeganEarlier = slices.ContainsFunc(r.ended, func(h handoff) bool { return h.job.clipped && h.job.start.Equal(p.From) })

	p.Total = p.length()
	p.Between = p.Total
	var stays []wait
	for h := last; h.job != nil; {
		step := newStep(h.job, h.at)
		if step.Task = h.job.graph != ""; step.Task {
			var resumed bool
			if h, resumed = r.taskBefore(h.job); resumed {
				p.Restart += Period{h.at, step.From}.length()
			}
		} else {
			h = cmp.Or(h.job.predecessor, h.job.fallback)
			step.AfterLock = h.lock
			step.Guess = h.job != nil && h.lock == ""
		}
		p.Steps = append(p.Steps, step)
		p.Worked += step.Worked
		p.Between -= step.length()
		stays = append(stays, step.stays...)
	}
	p.Between -= p.Restart
	slices.Reverse(p.Steps)
	p.Waits = sumByLock(stays)
	return p
}

// newStep returns the step for the part of j until the given time.
func newStep(j *job, until time.Time) Step {
	s := Step{Name: j.name, SessionID: j.id, Period: Period{j.start, until}}
	for _, w := range j.waits {
		if w.To.After(until) {
			w.To = until
		}
		if w.length() > 0 {
			s.stays = append(s.stays, w)
			s.Waited += w.length()
		}
	}
	s.Worked = s.length() - s.Waited
	s.Waits = sumByLock(s.stays)
	return s
}

func sumByLock(stays []wait) []Wait {
	sums := make(map[string]Wait)
	for _, w := range stays {
		sums[w.lock] = Wait{w.lock, sums[w.lock].Seconds + w.length()}
	}
	waits := slices.AppendSeq([]Wait{}, maps.Values(sums)) // not nil, which would be null in JSON
	slices.SortFunc(waits, func(a, b Wait) int {
		return cmp.Or(cmp.Compare(b.Seconds, a.Seconds), strings.Compare(a.Lock, b.Lock))
	})
	return waits
}

// LongestWait returns the job and the lock of the path's longest wait, and the period from that
// job's first to its last stay in the lock's queue. The lock is empty if no job has waited.
func (p *Path) LongestWait() (job, lock string, period Period) {
	var longest Seconds
	for _, s := range p.Steps {
		if len(s.Waits) == 0 || s.Waits[0].Seconds <= longest {
			continue
		}
		job = s.Name
		lock = s.Waits[0].Lock
		longest = s.Waits[0].Seconds
		stays := slices.DeleteFunc(slices.Clone(s.stays), func(w wait) bool { return w.lock != lock })
		period = Period{stays[0].From, stays[len(stays)-1].To}
	}
	return job, lock, period
}
