package backlog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/leasekeeper/lkactor/actors/internal/timing"
)

// This file is the API through which a job of the client reports its progress to the backlog, and
// waits there until it may ask the service for its locks.

// maxStall is how long a nested job waits for a quota while no job is granted or ends. The jobs
// that wait for its caller may be what fills the quota, and no wait-for graph shows that cycle.
const maxStall = time.Minute

// ErrStalled means that a nested job has stopped waiting for a quota.
var ErrStalled = errors.New("a nested job gives up after a minute in which no job of its client begins or ends")

// A Spec describes a job.
type Spec struct {
	// First is the lock at which the job is assumed to be queued until the service says where it
	// waits. It is empty for a job without locks.
	First string
	// Locks are those for which the job may be held back.
	Locks []string
	// Exclusive means that First is among Locks, and that no other job can hold it at the same time.
	Exclusive bool
	// Ordered makes the job reach the service after the older ordered jobs with the same First.
	Ordered bool
	// Urgent makes the job go before all others, even if a quota is full. An urgent job must have
	// neither Locks nor Ordered, and its caller must not call Refused.
	Urgent bool
	// Depth is the number of jobs that enclose this one and wait for it.
	Depth int
	// Logger receives the warnings that the job causes.
	Logger *slog.Logger
}

type state int

const (
	outside     state = iota // in the service, or not trying to get there
	behindOlder              // an ordered job that waits for an older one
	ready
	held
	starting
)

// A Job is one job's place in a backlog. It keeps its age when it starts over. An attempt calls
//
//	Wait ─▶ Sending ─▶ Queued (after each poll) ─▶ Granted, or Declined and Leave
//
// and can end at any point with Leave, or after Wait with Refused. A job may also start over
// without calling either. Its old request then counts until the next attempt, so that younger jobs
// cannot take its place. If the job still has its session, the next attempt begins at Sending.
//
// The methods must not be called concurrently.
type Job struct {
	backlog *Backlog
	spec    Spec
	arrival uint64 // a lower number is older

	// The remaining fields are guarded by backlog.mu.
	state      state
	admitted   chan struct{} // closed when it starts; nil until Wait needs it
	parking    *parking      // nil unless it is parked
	since      time.Time     // when this attempt began to wait
	waitedAt   string        // the lock at which this attempt has last waited in the process, if any
	countedAt  []string      // the locks whose requests include the job's
	reservedAt []string      // the locks whose reserve includes the job's share, while it runs
	round      int           // of the quota gate, when the job passed it
	prompt     bool          // see Sending
	wasRefused bool
}

// NewJob returns a job that is younger than all others.
func (b *Backlog) NewJob(spec Spec) *Job {
	b.lock()
	defer b.unlock()
	b.arrivals++
	return &Job{backlog: b, spec: spec, arrival: b.arrivals, round: noRound}
}

// Wait returns nil when the job may open a session. It returns an error if ctx is done, if owner is
// canceled, or if the job is nested and has waited for a quota for too long. In any case, the
// caller must go on to end the attempt.
func (j *Job) Wait(ctx, owner context.Context) error {
	j.backlog.waiting.Add(1)
	defer j.backlog.waiting.Add(-1)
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

// join adds the job to the backlog, unless it is already there: after a refusal, or if it starts
// over before it has had a response. It returns a channel that is closed when the job may start.
func (j *Job) join() <-chan struct{} {
	b := j.backlog
	b.lock()
	defer b.unlock()
	j.enter()
	admitted := make(chan struct{})
	if j.state == starting {
		close(admitted)
	} else {
		j.admitted = admitted
	}
	return admitted
}

// enter is join for a caller that holds mu.
func (j *Job) enter() {
	if j.state == outside {
		j.since = time.Now()
		j.waitedAt = ""
		j.backlog.enqueue(j)
	}
}

// checkStall returns an error if the job has waited for maxStall without any job making progress,
// and a quota is the reason. Otherwise it returns when to check again.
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
	if !b.quota.isPaused() { // another job is trying
		return maxPause, nil
	}
	// Nested jobs give up one at a time, because those behind one with many locks may well fit.
	if first, ok := b.ready.Min(); !ok || first != j && first.spec.Depth > 0 {
		return maxStall, nil
	}
	return 0, fmt.Errorf("%w: %w", ErrStalled, b.quota.refusal)
}

// An Obstacle is a reason to wait that the service has reported: a busy lock or a full quota. The
// zero value is none.
type Obstacle struct {
	Lock  string
	Size  *uint32 // the lock's stored size, or nil
	Quota error   // the refusal
	// Until is when the report stops being current. After that, the service may be down.
	Until time.Time
}

// quotaObstacle returns the obstacle for a refusal that has arrived at the given time.
func quotaObstacle(refusal error, at time.Time) Obstacle {
	return Obstacle{Quota: refusal, Until: at.Add(refusalLifetime)}
}

// Obstacle returns what has kept the job waiting, as far as other jobs have learned it. Call it
// after Wait.
func (j *Job) Obstacle() Obstacle {
	b := j.backlog
	b.lock()
	defer b.unlock()
	quota := quotaObstacle(b.quota.refusal, b.quota.refusedAt)
	if time.Now().Before(quota.Until) && !j.spec.Urgent && b.crowdedLock(j) == nil {
		return quota
	}
	if l := b.locks[j.waitedAt]; l != nil {
		return l.busy
	}
	return Obstacle{}
}

// Sending notes that the job has a session, and is about to ask for its locks. It reports whether
// other jobs are waiting for the response, in which case the service must answer at once instead of
// holding the request as a long poll.
func (j *Job) Sending() (prompt bool) {
	b := j.backlog
	b.lock()
	defer b.unlock()
	b.removeReserve(j)
	if j.state == starting && j.prompt {
		return true
	}
	b.countAt(j, j.spec.First)
	j.accept()
	return false
}

// Queued notes that the job's request is waiting for a lock in the service. The jobs behind it send
// no requests, so this report is all that they learn about that lock.
func (j *Job) Queued(busy Obstacle) {
	b := j.backlog
	b.lock()
	defer b.unlock()
	if pair := j.pairAt(busy.Lock); pair != "" {
		b.count(j, []string{busy.Lock, pair})
		b.markBusy(pair, busy)
	} else {
		b.countAt(j, busy.Lock)
	}
	b.markBusy(busy.Lock, busy)
	j.accept()
}

// pairSeparator joins the names in a pair.
const pairSeparator = "\x00"

// pairAt returns the name of the pair at which the job also counts while it is queued at lock, or
// "" if there is none.
func (j *Job) pairAt(lock string) string {
	if !j.spec.Exclusive || lock == j.spec.First {
		return ""
	}
	return lock + pairSeparator + j.spec.First
}

// Granted ends the attempt of a job that has its locks. The jobs behind it may consider its first
// lock busy until the given time; see [Obstacle].
func (j *Job) Granted(until time.Time) {
	b := j.backlog
	b.lock()
	defer b.unlock()
	j.noteProgress()
	if j.spec.Ordered { // jobs with little work keep a lock busy without ever being queued
		b.markBusy(j.spec.First, Obstacle{Lock: j.spec.First, Until: until})
	}
	j.accept()
	b.count(j, nil)
	b.addReserve(j)
}

// Declined notes that the service had room for the job's request, but has ended it without a grant.
func (j *Job) Declined() {
	j.backlog.lock()
	defer j.backlog.unlock()
	j.accept()
}

// noteProgress postpones the stall of nested jobs. An urgent job has bypassed them, so it does not
// show that they can get in. The caller must hold mu.
func (j *Job) noteProgress() {
	if !j.spec.Urgent {
		j.backlog.progressAt = time.Now()
	}
}

// accept lets other jobs go on, if j is starting. The caller must hold mu.
func (j *Job) accept() {
	b := j.backlog
	if j.state != starting {
		return
	}
	b.quota.accepted(j.round)
	b.settle(j)
	b.admitNextOrdered(j)
}

// Refused returns the job to the backlog because a quota is full. The job must have no session, or
// it could use up the room that an older one is waiting for. The caller must call Wait or Leave
// next.
func (j *Job) Refused(refusal error) Obstacle {
	if j.requeue(refusal) {
		j.spec.Logger.Warn("a quota is full, so jobs wait", "error", refusal)
	}
	return quotaObstacle(refusal, time.Now())
}

// requeue does the work of Refused, and reports whether to log the refusal.
func (j *Job) requeue(refusal error) bool {
	b := j.backlog
	b.lock()
	defer b.unlock()
	b.quota.refused(j.round, refusal, b.endPause)
	// The lower bound keeps a client that arrives at a full quota from losing its share of a queue.
	b.room = min(b.room, max(b.requests-b.starting, b.maxStarting))
	b.recoversAt = time.Now().Add(recoveryTime)
	b.settle(j)
	b.enqueue(j)
	if j.wasRefused {
		return false
	}
	j.wasRefused = true
	if time.Since(b.quotaLoggedAt) < logInterval {
		return false
	}
	b.quotaLoggedAt = time.Now()
	return true
}

func (b *Backlog) endPause() {
	b.lock()
	defer b.unlock()
	b.quota.resume()
}

// Leave ends the attempt of a job that has failed or given up. It does nothing after Granted or
// another Leave.
func (j *Job) Leave() {
	b := j.backlog
	b.lock()
	defer b.unlock()
	if j.state == ready && j.wasRefused {
		b.quota.resume() // the next job may need less room
	}
	if j.state == starting {
		b.quota.abandoned(j.round)
	}
	b.settle(j)
	b.admitNextOrdered(j)
	b.count(j, nil)
}

// End notes that the job has ended and closed its session, which makes room in the quotas. worked
// says whether its work had begun.
func (j *Job) End(worked bool) {
	b := j.backlog
	b.lock()
	defer b.unlock()
	if worked {
		j.noteProgress()
	}
	b.removeReserve(j)
	b.quota.ended()
}
