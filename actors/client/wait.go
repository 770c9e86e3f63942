package client

import (
	"strings"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// longWait is how long an acquire waits before it reports who holds the lock.
const longWait = 3 * time.Second

// A waitReporter reports an acquire once it has waited for longWait, and then again at its grant.
type waitReporter struct {
	lock     string
	report   func(lock string, waited time.Duration, resp *AcquireResponse) // nil reports nothing
	start    time.Time
	reported bool
}

func (w *waitReporter) pending() bool { return w.report != nil && !w.reported }

// limit shortens the timeout of a poll, so that it returns the current holders when the report is
// due.
func (w *waitReporter) limit(timeout time.Duration) time.Duration {
	if !w.pending() {
		return timeout
	}
	return min(timeout, max(0, longWait-time.Since(w.start)))
}

func (w *waitReporter) queued(resp *pb.AcquireResponse) {
	waited := time.Since(w.start)
	if w.pending() && waited >= longWait {
		w.reported = true
		w.report(w.lock, waited, resp)
	}
}

func (w *waitReporter) granted(resp *pb.AcquireResponse) {
	if w.reported {
		w.report(w.lock, time.Since(w.start), resp)
	}
}

// logLongWait reports a long wait, unless the acquire has its own onLongWait.
func (s *Session) logLongWait(lock string, waited time.Duration, resp *AcquireResponse) {
	log := s.client.log.With("session", s.name, "lock", lock)
	if resp.Lease != nil {
		log.Info("acquired a lock", "token", resp.Lease.Token, "waited", waited.Round(time.Millisecond))
		return
	}
	log.Info("waiting for a lock", "position", resp.Position, "reason", strings.Join(describeBlockers(resp), ", "))
}
