package actors

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/leasekeeper/lkactor/actors/internal/logqueue"
	"github.com/leasekeeper/lkactor/actors/internal/throttle"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/feed"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file writes the engine's log for operators: deadlocks, revocations, expiries, changes of a
// pool's size and rejected requests. Clients can cause these at any rate, so they are throttled.

const (
	// Each user's events of one kind are logged once per eventInterval, after a burst of eventBurst.
	eventInterval = 500 * time.Millisecond
	eventBurst    = 100
)

// An engineLog writes records on a goroutine of its own, so that a full pipe or a slow disk cannot
// stall the sequencer and make sessions expire.
type engineLog struct {
	*slog.Logger
	out   *slog.Logger // writes directly, bypassing the queue
	queue *logqueue.Queue

	// These are throttled. Events count per user, so that a flood cannot hide those of others.
	events        *slog.Logger
	interventions *slog.Logger // these count for the admin, not for the owner of a revoked lease
	rejections    *slog.Logger
}

func newEngineLog(out *slog.Logger) *engineLog {
	if out == nil {
		out = slog.New(slog.DiscardHandler)
	}
	queue := logqueue.New(0)
	l := &engineLog{Logger: queue.Logger(out), out: out, queue: queue}
	l.events = throttle.Logger(l.Logger, throttle.Config{Burst: eventBurst, Interval: eventInterval, Per: "user"})
	l.interventions = throttle.Logger(l.Logger, throttle.Config{Burst: eventBurst, Interval: eventInterval, Per: "by"})
	l.rejections = throttle.Logger(l.Logger, throttle.Config{Burst: 1, Interval: time.Second})
	return l
}

// event logs the events that an operator may need to know about. For an expiry, silence is how long
// the session had gone without a keepalive.
func (l *engineLog) event(e *lease.Event, silence feed.Silence) {
	switch {
	case e.Type == lease.EventDeadlock:
		var cycle []string
		for _, w := range e.Detail.Deadlock.Through {
			edge := fmt.Sprintf("%.100s waits for %.100s on %.100s", w.Waiter.Name, w.Blocker.Name, w.Lock)
			if w.StuckHolders > 0 {
				edge += fmt.Sprintf(" (%d of its holders are deadlocked)", w.StuckHolders)
			}
			cycle = append(cycle, edge)
		}
		args := []any{"cycle", strings.Join(cycle, ", ")}
		if resize := e.Detail.Deadlock.Resize; resize != nil {
			args = append(args, "resized_pool", resize.Lock, "by", resize.Detail.User)
		}
		l.events.Info("aborted a deadlock victim", withSession(e, args...)...)
	case e.Type == lease.EventSizeSet:
		l.interventions.Info("set the size of a pool", "lock", e.Lock, "size", e.Detail.Size.Slots, "by", e.Detail.User)
	case e.Type == lease.EventSizeRemoved:
		l.interventions.Info("removed the size of a pool", "lock", e.Lock, "by", e.Detail.User)
	case e.Cause == lease.CauseRevoked && e.Granted():
		// A forced revocation ends the lease at once, so its event is EventLeaseEnded (N9).
		force := e.Type != lease.EventRevoked
		l.interventions.Info("revoked a lease",
			withSession(e, "lock", e.Lock, "token", e.Token, "force", force, "by", e.Detail.User)...)
	case e.IsExpiry():
		// Log the TTL that has passed: the session's, unless the lease had a deadline of its own.
		ttl := e.Detail.SessionTTL
		if e.Cause == lease.CauseExpired && e.Deadline <= e.At {
			ttl = e.Deadline.Sub(e.Since) // including renewals
		}
		args := []any{
			"lock", e.Lock, "token", e.Token, "cause", e.Cause.String(), "host", e.Client.Metadata[pb.MetadataHost],
			"ttl", time.Duration(ttl), "keepalive_gap", silence.Length.Round(time.Millisecond),
		}
		if silence.Downtime > 0 {
			args = append(args, "outage", silence.Downtime.Round(time.Millisecond))
		}
		l.events.Warn("lease expired", withSession(e, args...)...)
	}
}

// withSession returns args, followed by the attributes that identify the session of e.
func withSession(e *lease.Event, args ...any) []any {
	return append(args, "session", e.Client.Name, "session_id", e.Client.ID, "user", e.Client.User)
}

func (l *engineLog) limit(user string, err error) {
	l.rejections.Warn("rejecting requests", "user", user, "error", err.Error())
}

// stopped closes the log and writes its final record. The record bypasses the queue so that it is
// never dropped.
func (l *engineLog) stopped(err error) {
	l.queue.Close()
	if p, ok := errors.AsType[*sequencer.PanicError](err); ok {
		l.out.Error("engine failed", "error", err, "stack", string(p.Stack))
	} else if err != nil {
		l.out.Error("engine failed", "error", err)
	} else {
		l.out.Info("engine stopped")
	}
}
