package actors

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/feed"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const (
	// maxPendingRecords is the number of log records that may wait for a slow handler.
	maxPendingRecords = 256
	// Each user's events of one kind are logged at eventsPerSecond, after a burst of eventBurst.
	eventsPerSecond = 2
	eventBurst      = 100
)

// An engineLog writes records on a goroutine of its own, so that a full pipe or a slow disk cannot
// stall the sequencer and make sessions expire.
type engineLog struct {
	*slog.Logger
	out     *slog.Logger // writes directly, bypassing the queue
	pending chan func()  // nil ends the goroutine
	dropped atomic.Int64
	done    chan struct{}

	limitWarnings rate.Sometimes
	eventWarnings rate.Sometimes
	eventLimits   map[eventKey]*rate.Limiter // only the sequencer's goroutine uses it
}

// An eventKey identifies the events that share a rate limit, so that one user's flood of events
// cannot hide those of other users.
type eventKey struct {
	message string
	user    string
}

func newEngineLog(out *slog.Logger) *engineLog {
	if out == nil {
		out = slog.New(slog.DiscardHandler)
	}
	l := &engineLog{
		out:           out,
		pending:       make(chan func(), maxPendingRecords),
		done:          make(chan struct{}),
		limitWarnings: rate.Sometimes{Interval: time.Second},
		eventWarnings: rate.Sometimes{Interval: time.Second},
		eventLimits:   make(map[eventKey]*rate.Limiter),
	}
	l.Logger = slog.New(asyncHandler{out.Handler(), l})
	go l.writePending(out)
	return l
}

// writePending runs the queued writes until it receives nil, and reports dropped records to out.
func (l *engineLog) writePending(out *slog.Logger) {
	defer close(l.done)
	for write := range l.pending {
		if write == nil {
			return
		}
		write()
		if dropped := l.dropped.Swap(0); dropped > 0 {
			out.Warn("dropped log records", "count", dropped)
		}
	}
}

// close waits until the pending records are written. Later records are discarded.
func (l *engineLog) close() {
	l.pending <- nil
	<-l.done
}

// event logs the events that an operator may need to know about.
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
		l.logEvent(e, slog.LevelInfo, "aborted a deadlock victim", "cycle", strings.Join(cycle, ", "))
	case e.Cause == lease.CauseRevoked && e.Granted():
		// A forced revocation ends the lease at once, so its event is EventLeaseEnded (N9).
		force := e.Type != lease.EventRevoked
		l.logEvent(e, slog.LevelInfo, "revoked a lease",
			"lock", e.Lock, "token", e.Token, "force", force, "by", e.Detail.User)
	case e.IsExpiry():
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
		l.logEvent(e, slog.LevelWarn, "lease expired", args...)
	}
}

// logEvent logs a record about e and its session, unless the user has exceeded the rate limit.
func (l *engineLog) logEvent(e *lease.Event, level slog.Level, message string, args ...any) {
	if !l.Enabled(context.Background(), level) {
		return
	}

	key := eventKey{message: message, user: e.Client.User}
	if e.Cause == lease.CauseRevoked {
		key.user = e.Detail.User // the user who revoked, not the owner of the lease
	}
	if l.eventLimits[key] == nil {
		l.eventLimits[key] = rate.NewLimiter(eventsPerSecond, eventBurst)
	}
	if !l.eventLimits[key].Allow() {
		l.eventWarnings.Do(func() {
			l.Warn("too many events to log", "event", message, "user", key.user)
		})
		return
	}

	args = append(args, "session", e.Client.Name, "session_id", e.Client.ID)
	l.Log(context.Background(), level, message, args...)
}

func (l *engineLog) limit(user string, err error) {
	l.limitWarnings.Do(func() { l.Warn("rejecting requests", "user", user, "error", err.Error()) })
}

// stopped closes the log and writes its final record. The record bypasses the queue so that it is
// never dropped.
func (l *engineLog) stopped(err error) {
	l.close()
	if p, ok := errors.AsType[*sequencer.PanicError](err); ok {
		l.out.Error("engine failed", "error", err, "stack", string(p.Stack))
	} else if err != nil {
		l.out.Error("engine failed", "error", err)
	} else {
		l.out.Info("engine stopped")
	}
}

// An asyncHandler passes records to its Handler through the queue of an engineLog.
type asyncHandler struct {
	slog.Handler
	log *engineLog
}

func (h asyncHandler) Handle(ctx context.Context, r slog.Record) error {
	r = r.Clone()
	select {
	case h.log.pending <- func() { _ = h.Handler.Handle(ctx, r) }:
	default:
		h.log.dropped.Add(1)
	}
	return nil
}

func (h asyncHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return asyncHandler{h.Handler.WithAttrs(attrs), h.log}
}

func (h asyncHandler) WithGroup(name string) slog.Handler {
	return asyncHandler{h.Handler.WithGroup(name), h.log}
}
