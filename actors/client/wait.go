package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// longWait is how long a caller waits before the client reports who holds the lock.
const longWait = 3 * time.Second

// A wait is the time until a caller has its locks. For a job it spans all attempts, and possibly
// several sessions. It is logged once if it takes long.
type wait struct {
	log     *slog.Logger // nil unless the client's logger accepts level Info
	session string       // the name
	start   time.Time

	// The lock that was last found busy, if any, and the response that said so.
	busyLock     string
	busyResponse *pb.AcquireResponse
	busyAt       time.Time
	// maxSilence is how long that counts as current. It covers three polls.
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

// busy notes that a lock is unavailable. resp is nil if the service has not been asked.
func (w *wait) busy(lock string, resp *pb.AcquireResponse) {
	w.busyLock = lock
	w.busyResponse = resp
	w.busyAt = time.Now()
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

// blame makes a timeout match ErrLocked if a busy lock has caused it, and not an outage. It returns
// any other error as it is, because an interrupted job must not pass for one that was turned away.
func (w *wait) blame(err error) error {
	isBusy := w.busyLock != "" && time.Since(w.busyAt) <= w.maxSilence
	if !isBusy || !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	if failure, ok := errors.AsType[*AcquireError](err); ok {
		err = failure.Err
	}
	return &AcquireError{Lock: w.busyLock, Response: w.busyResponse, Err: fmt.Errorf("%w: %w", err, ErrLocked)}
}
