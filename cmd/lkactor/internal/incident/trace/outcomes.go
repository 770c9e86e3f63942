package trace

import (
	"fmt"
	"slices"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/sequencer/jobs"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// An Outcome is how a job has ended, as its client has reported.
type Outcome struct {
	Kind     string `json:"kind"`
	ExitCode uint32 `json:"exit_code,omitzero"`
	Signal   uint32 `json:"signal,omitzero"`
	// Locks lists the locks that the job held at its end or had last asked for, and the lock in
	// focus if it has asked for that earlier.
	Locks []string `json:"locks"`

	judged *pb.JobRun
}

// outcomeNames has the name in JSON for each kind of outcome. A later release may have more kinds.
var outcomeNames = map[pb.OutcomeKind]string{
	pb.OutcomeKind_OUTCOME_KIND_SUCCEEDED:  "succeeded",
	pb.OutcomeKind_OUTCOME_KIND_FAILED:     "failed",
	pb.OutcomeKind_OUTCOME_KIND_PANICKED:   "panicked",
	pb.OutcomeKind_OUTCOME_KIND_CANCELED:   "canceled",
	pb.OutcomeKind_OUTCOME_KIND_LEASE_LOST: "lease_lost",
}

// IsFailure reports whether the job has failed. o may be nil.
func (o *Outcome) IsFailure() bool { return o != nil && o.judged.Failed }

// String returns a verb phrase, such as "failed with exit code 3".
func (o *Outcome) String() string {
	text := escape.Message(o.judged.Text)
	if o.judged.Count > 1 {
		text += fmt.Sprintf(", %d times", o.judged.Count)
	}
	return text
}

// A run is a session whose end a search of the history will return.
type run struct {
	jobs.Run
	usedFocus bool // it has asked for the lock in focus
}

// followRun adds r to the run of its session. It returns that run if r ends it, and otherwise nil.
func (h *historyTracer) followRun(r *pb.Event) *run {
	id := r.Session.GetId()
	ends := r.Type == pb.EventType_EVENT_TYPE_SESSION_ENDED
	asks := r.Type == pb.EventType_EVENT_TYPE_QUEUED || r.Type == pb.EventType_EVENT_TYPE_GRANTED ||
		r.Type == pb.EventType_EVENT_TYPE_REFUSED
	usesFocus := asks && r.Lock == h.focus
	job := h.runs[id]
	if job == nil {
		if !ends && !usesFocus && r.Type != pb.EventType_EVENT_TYPE_SESSION_OPENED {
			return nil
		}
		job = new(run)
		h.runs[id] = job
	}
	job.Add(r)
	job.usedFocus = job.usedFocus || usesFocus
	if !ends {
		return nil
	}
	delete(h.runs, id)
	return job
}

// setOutcome describes the end of a session by its job's outcome, unless that is unknown.
func (h *historyTracer) setOutcome(e *Event, r *pb.Event, job *run) {
	kind := outcomeNames[r.Outcome.GetKind()]
	if kind == "" {
		return
	}
	// The service does not list the locks that the job had released before its last acquire.
	if i, isListed := slices.BinarySearch(e.Locks, h.focus); job.usedFocus && !isListed {
		e.Locks = slices.Insert(e.Locks, i, h.focus)
	}
	e.Outcome = &Outcome{
		Kind:     kind,
		ExitCode: r.Outcome.ExitCode,
		Signal:   r.Outcome.Signal,
		Locks:    e.Locks,
		judged:   job.Describe(e.At.Wall),
	}
	e.Text = fmt.Sprintf("job %s %s", describeClient(e.session), e.Outcome)
}
