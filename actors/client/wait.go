package client

import (
	"strings"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// longWait is how long an acquire waits before it reports who holds the lock.
const longWait = 3 * time.Second

// A waitReporter reports the progress of one acquire to [OnWait], and logs it if it takes long.
type waitReporter struct {
	session *Session
	claim   Claim
	logs    bool // the client's logger accepts level Info
	start   time.Time

	wasQueued bool
	wasLong   bool
}

// limit shortens the timeout of a poll, so that it returns the current holders after longWait.
func (w *waitReporter) limit(timeout time.Duration) time.Duration {
	hasListener := w.logs || w.claim.onWait != nil
	if w.wasLong || !hasListener {
		return timeout
	}
	return min(timeout, max(0, longWait-time.Since(w.start)))
}

func (w *waitReporter) queued(resp *pb.AcquireResponse) {
	w.wasQueued = true
	w.notify(resp)
	if w.wasLong || time.Since(w.start) < longWait {
		return
	}
	w.wasLong = true
	w.log("waiting for a lock", "position", resp.Position, "reason", strings.Join(describeBlockers(resp), ", "))
}

// ended reports the end of the acquire. l is nil unless it has succeeded.
func (w *waitReporter) ended(l *Lease, last *pb.AcquireResponse) {
	if !w.wasQueued {
		return
	}
	if l == nil {
		w.notify(new(pb.AcquireResponse))
		return
	}
	w.notify(last)
	if w.wasLong {
		w.log("acquired a lock", "token", l.Token(), "waited", time.Since(w.start).Round(time.Millisecond))
	}
}

func (w *waitReporter) notify(resp *pb.AcquireResponse) {
	if w.claim.onWait != nil {
		w.claim.onWait(w.claim.lock, time.Since(w.start), resp)
	}
}

func (w *waitReporter) log(message string, args ...any) {
	if w.logs {
		w.session.client.log.With("session", w.session.name, "lock", w.claim.lock).Info(message, args...)
	}
}
