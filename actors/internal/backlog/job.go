package backlog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/leasekeeper/lkactor/actors/internal/timing"
)

// maxStall is how long a nested job waits for a quota while no job is granted or ends. The jobs that
// wait for its caller may be what fills the quota, and no wait-for graph shows that cycle.
const maxStall = time.Minute

// ErrStalled means that a nested job has stopped waiting for a quota.
var ErrStalled = errors.New("a nested job stops waiting once no job of its client has begun or ended for a minute")

// A Spec describes a job.
type Spec struct {
	// First is the lock at which the job's request counts until the service says where it waits. It is
	// empty for a job without locks.
	First string
	// Locks are those for which the job may be held back.
	Locks []string
	// Ordered makes the job reach the service after the older ordered jobs with the same First.
	Ordered bool
	// Urgent makes the job go before all others, even if a quota is full. It must not be refused, and
	// must have neither Locks nor Ordered.
	Urgent bool
	// Depth is the number of jobs that enclose this one and wait for it.
	Depth int
	// Logger receives the warnings that the job causes.
	Logger *slog.Logger
}

type state int

const (
	outside     state = iota // in the service, or not trying to get there
	behindOlder              // an ordered job whose turn has not come
	ready
	held
	starting
)

// A Job is one job's place in a backlog. It keeps its age through all its attempts. An attempt calls
//
//	Wait ─▶ Sending ─▶ Queued (after each poll) ─▶ Granted
//
// and can end at any point with Leave, or after Wait with Refused. If the job still has its session,
// the next attempt begins at Sending. The methods must not be called concurrently.
type Job struct {
	backlog *Backlog
	spec    Spec
	arrival uint64 // a lower number is older

	// The remaining fields are guarded by backlog.mu.
	state     state
	admitted  chan struct{} // closed when it starts
	since     time.Time     // when this attempt began to wait
	waitedAt  string        // the lock at which this attempt has last waited in the process, if any
	countedAt string        // the lock whose requests include the job's, if any
	round     int           // of the quota gate, when the job passed it
	prompt    bool          // see Sending
	warned    bool          // about a quota
}

// NewJob returns a job that is younger than all others.
func (b *Backlog) NewJob(spec Spec) *Job {
	b.lock()
	defer b.unlock()
	b.arrivals++
	return &Job{backlog: b, spec: spec, arrival: b.arrivals, round: noRound}
}

// Wait returns nil when the job may open a session. It returns an error if ctx is done, if owner is
// canceled, or if the job is nested and has waited for a quota for too long. In any case, the caller
// must go on to end the attempt.
func (j *Job) Wait(ctx, owner context.Context) error {
	admitted := j.join()
	for {
		var recheck <-chan time.Time
		if j.spec.Depth > 0 {
			d, err := j.checkStall()
			if err != nil {
				return err
			}
			recheck = time.After(d)
		}
		select {
		case <-admitted:
			return nil
		case <-ctx.Done():
			return timing.ContextError(ctx)
		case <-owner.Done():
			return context.Cause(owner)
		case <-recheck:
		}
	}
}

// join adds the job to the backlog, unless it is there after a refusal. It returns a channel that is
// closed when the job may start.
func (j *Job) join() <-chan struct{} {
	b := j.backlog
	b.lock()
	defer b.unlock()
	if j.state == outside {
		j.since = time.Now()
		j.waitedAt = ""
		b.enqueue(j)
	}
	return j.admitted
}

// checkStall returns an error if the job has waited for maxStall without any job making progress, and
// a quota is the reason. Otherwise it returns when to check again.
func (j *Job) checkStall() (time.Duration, error) {
	b := j.backlog
	b.lock()
	defer b.unlock()
	stalledFor := min(time.Since(j.since), time.Since(b.progressAt))
	if stalledFor < maxStall {
		return maxStall - stalledFor, nil
	}
	if j.state == starting || !b.quota.isLimited() || b.crowdedLock(j) != nil {
		return maxStall, nil
	}
	return 0, fmt.Errorf("%w: %w", ErrStalled, b.quota.refusal)
}

// An Obstacle is what has kept a job in the backlog.
type Obstacle struct {
	// Lock is the last one at which the job has waited behind others, if the service had reported it as
	// busy. That report is current until BusyUntil.
	Lock      string
	BusyUntil time.Time
	// Quota is the latest refusal of any job, while a quota slows the jobs down.
	Quota error
}

// Obstacle returns what has kept the job waiting. Call it after Wait.
func (j *Job) Obstacle() Obstacle {
	b := j.backlog
	b.lock()
	defer b.unlock()
	var o Obstacle
	if l := b.locks[j.waitedAt]; l != nil && !l.busyUntil.IsZero() {
		o.Lock = l.name
		o.BusyUntil = l.busyUntil
	}
	if !j.spec.Urgent {
		o.Quota = b.quota.refusal
	}
	return o
}

// Sending notes that the job has a session, and is about to ask for its locks. It reports whether
// other jobs are waiting for the response, so that the service must not park the request.
func (j *Job) Sending() (prompt bool) {
	b := j.backlog
	b.lock()
	defer b.unlock()
	b.count(j, j.spec.First)
	if j.state == starting && j.prompt {
		return true
	}
	j.accept()
	return false
}

// Queued notes that the job's request is waiting for a lock in the service. Jobs in the backlog send
// no requests, so they take that lock to be busy until the given time. After that, they cannot tell
// it from an outage.
func (j *Job) Queued(lock string, until time.Time) {
	b := j.backlog
	b.lock()
	defer b.unlock()
	b.count(j, lock)
	if l := b.locks[lock]; l != nil && until.After(l.busyUntil) {
		l.busyUntil = until
	}
	j.accept()
}

// Granted ends the attempt of a job that has its locks.
func (j *Job) Granted() {
	b := j.backlog
	b.lock()
	defer b.unlock()
	b.progressAt = time.Now()
	j.accept()
	b.count(j, "")
}

// accept notes that the job is in the service. The caller must hold mu.
func (j *Job) accept() {
	b := j.backlog
	if j.state != starting {
		return
	}
	b.quota.accepted(j.round)
	b.settle(j)
	b.passTurn(j)
}

// Refused returns the job to the backlog because a quota is full. The job must have no session, or
// it could use up the room that an older one is waiting for. The caller must call Wait or Leave next.
func (j *Job) Refused(refusal error) {
	if j.requeue(refusal) {
		j.spec.Logger.Warn("a quota is full, so jobs wait", "error", refusal)
	}
}

// requeue does the work of Refused, and reports whether to log the refusal.
func (j *Job) requeue(refusal error) bool {
	b := j.backlog
	b.lock()
	defer b.unlock()
	b.quota.refused(j.round, refusal, b.endPause)
	b.settle(j)
	b.count(j, "")
	b.enqueue(j)
	if j.warned {
		return false
	}
	j.warned = true
	return isLogDue(&b.quotaLoggedAt)
}

func (b *Backlog) endPause() {
	b.lock()
	defer b.unlock()
	b.quota.resume()
}

// Leave ends the attempt of a job that has failed or given up. It does nothing between attempts.
func (j *Job) Leave() {
	b := j.backlog
	b.lock()
	defer b.unlock()
	if j.state == starting {
		b.quota.abandoned(j.round)
	}
	b.settle(j)
	b.passTurn(j)
	b.count(j, "")
}

// End notes that a job has ended and closed its session, which makes room in the quotas.
func (b *Backlog) End() {
	b.lock()
	defer b.unlock()
	b.progressAt = time.Now()
	b.quota.ended()
}
