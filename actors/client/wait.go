package client

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/leasekeeper/lkactor/actors/internal/backlog"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file tracks what a caller is waiting for, so that the log, OnWait and the error after a
// timeout can name it. The obstacle is a busy lock or a full quota. It comes from a poll of the
// acquire, or from the backlog.

// longWait is how long a caller waits before the client reports who holds the lock.
const longWait = 3 * time.Second

// A wait is the time until a caller has its locks. For a job it spans all attempts, and possibly
// several sessions. It is logged once if it takes long.
type wait struct {
	log     *slog.Logger // nil unless the client's logger accepts level Info
	session string       // the name
	start   time.Time

	obstacle backlog.Obstacle    // the latest
	response *pb.AcquireResponse // that reported it, or nil if the backlog did
	// maxSilence is how long a response counts as current. It covers three polls. After that, the
	// service may be down, so a timeout is no longer attributed to the obstacle.
	maxSilence time.Duration

	longLock string // the lock that was busy after longWait, or empty
}

func (c *Client) newWait(session string, ttl time.Duration) *wait {
	w := &wait{session: session, start: time.Now(), maxSilence: min(max(ttl, longWait), 3*maxPoll)}
	if c.log.Enabled(c.ctx, slog.LevelInfo) {
		w.log = c.log
	}
	return w
}

// limit shortens the timeout of a poll, so that it returns the current holders after longWait.
func (w *wait) limit(timeout time.Duration, hasOnWait bool) time.Duration {
	hasListener := w.log != nil || hasOnWait
	if w.longLock != "" || !hasListener {
		return timeout
	}
	return min(timeout, max(0, longWait-time.Since(w.start)))
}

// currentUntil returns until when a response that arrives now counts as current.
func (w *wait) currentUntil() time.Time { return time.Now().Add(w.maxSilence) }

// obstacleAt returns the obstacle for a lock that the service has just reported as unavailable.
// resp may be nil.
func (w *wait) obstacleAt(lock string, resp *pb.AcquireResponse) backlog.Obstacle {
	o := backlog.Obstacle{Lock: lock, Until: w.currentUntil()}
	if resp != nil {
		o.Size = resp.Size
	}
	return o
}

// busy notes that the service has reported a lock as unavailable.
func (w *wait) busy(lock string, resp *pb.AcquireResponse) {
	w.obstacle = w.obstacleAt(lock, resp)
	w.response = resp
}

// heldBack notes why the caller has had to wait in the backlog, if that is known.
func (w *wait) heldBack(o backlog.Obstacle) {
	if !o.Until.IsZero() {
		w.obstacle = o
		w.response = nil
	}
}

// queued reports that the request for c is waiting in its queue.
func (w *wait) queued(c Claim, resp *pb.AcquireResponse) {
	w.busy(c.lock, resp)
	w.notify(c, resp)
	if w.longLock != "" || time.Since(w.start) < longWait {
		return
	}
	w.longLock = c.lock
	if w.log != nil {
		w.log.Info("waiting for a lock", "session", w.session, "lock", c.lock,
			"position", resp.Position, "reason", strings.Join(describeBlockers(resp), ", "))
	}
}

func (w *wait) notify(c Claim, resp *pb.AcquireResponse) {
	if c.onWait != nil {
		c.onWait(c.lock, time.Since(w.start), resp)
	}
}

// succeeded reports that the caller has all its leases.
func (w *wait) succeeded(leases []*Lease) {
	for _, l := range leases {
		if w.log != nil && l.Lock() == w.longLock {
			w.log.Info("acquired a lock", "session", w.session, "lock", l.Lock(),
				"token", l.Token(), "waited", time.Since(w.start).Round(time.Millisecond))
		}
	}
}

// annotate adds the cause to a timeout: a full quota, or a busy lock, for which the result matches
// ErrLocked. It returns any other error as it is, because an interrupted job must not pass for one
// that was turned away.
func (w *wait) annotate(err error) error {
	o := w.obstacle
	if !isTimeout(err) || time.Now().After(o.Until) {
		return err
	}
	if failure, ok := errors.AsType[*AcquireError](err); ok {
		err = failure.Err
	}
	if o.Quota != nil {
		return fmt.Errorf("%w: %w", err, o.Quota)
	}
	err = fmt.Errorf("%w: %w", err, ErrLocked)
	if w.response == nil && o.Size != nil { // otherwise the AcquireError names the size
		err = fmt.Errorf("%w: %s", err, pb.DescribeSize(*o.Size))
	}
	return &AcquireError{Lock: o.Lock, Response: w.response, Err: err}
}
