package check

import (
	"bufio"
	"context"
	"fmt"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// watchBanner starts the line that "lkactor watch" writes to stderr.
const watchBanner = "Watching for events after revision "

var watchStart = lazy(`^\s*(` + watchBanner + `.*\n)?\{\s*"revision":\s*"\d+",\s*"type":\s*"EVENT_TYPE_`)

// isWatch reports whether in starts like the output of "lkactor watch --json".
func isWatch(in *bufio.Reader) bool {
	const peekBytes = 200
	start, _ := in.Peek(peekBytes) // a read error recurs when the log is read
	return watchStart.get().Match(start)
}

// A watchedGrant is a grant in the output of "lkactor watch --json".
type watchedGrant struct {
	*pb.Event
	line Line
}

// isExclusive reports whether the lease excludes all others.
func (g watchedGrant) isExclusive() bool { return g.Mode != pb.Mode_MODE_SHARED && g.Slot == nil }

// A watchChecker checks the events of a server. They are in order and on one clock, so timestamps
// play no part.
type watchChecker struct {
	report   *Report
	revision uint64                  // of the previous event
	lastGap  uint64                  // the revision that follows the latest missing one
	latest   map[string]watchedGrant // by lock
	held     map[string]bool         // by lock: whether the latest lease has yet to end
}

// checkWatch reports what checkHistory does, and also grants that conflict with the previous one.
func checkWatch(ctx context.Context, name string, in *bufio.Reader) (*Report, error) {
	w := &watchChecker{report: newReport(), latest: make(map[string]watchedGrant), held: make(map[string]bool)}
	r := &reader{name: name}
	err := r.scan(ctx, in, func(e *entry) {
		if strings.HasPrefix(e.Text, watchBanner) {
			return
		}
		var event pb.Event
		err := protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal([]byte(e.Text), &event)
		if err != nil || event.Type == pb.EventType_EVENT_TYPE_UNSPECIFIED {
			w.report.Unmapped++
			w.report.doubt(UnknownEvent, "", "This line is not an event of 'lkactor watch --json'.", e.evidence())
			return
		}
		w.add(&event, e.evidence())
	})
	if err != nil {
		return nil, err
	}
	w.report.Lines = r.lines
	w.report.contended = true // unlike a client's log, the server's events show every owner
	return w.report.finish(), nil
}

func (w *watchChecker) add(e *pb.Event, line Line) {
	if e.Revision <= w.revision {
		w.report.doubt(Truncated, "", "The revisions go backward, so events are repeated or out of order.", line)
		clear(w.latest)
		clear(w.held)
	} else if w.revision != 0 && e.Revision > w.revision+1 {
		w.lastGap = e.Revision
		w.report.note("Some revisions are missing, as when watch is given a prefix. They were not checked.")
	}
	w.revision = e.Revision

	owner := e.Session.GetName()
	w.report.count(cli.EnumName(e.Type), e.Lock, owner)
	switch e.Type {
	case pb.EventType_EVENT_TYPE_GRANTED:
		w.grant(watchedGrant{e, line})
	case pb.EventType_EVENT_TYPE_LEASE_ENDED:
		if w.latest[e.Lock].GetToken() == e.Token {
			delete(w.held, e.Lock)
		}
		message := fmt.Sprintf("%s lost the lock: %s.", escape.Quoted(owner), cli.EnumName(e.Cause))
		switch e.Cause {
		case pb.Cause_CAUSE_EXPIRED, pb.Cause_CAUSE_SESSION_EXPIRED:
			w.report.problem(LeaseExpired, e.Lock, message, line)
		case pb.Cause_CAUSE_REVOKED:
			w.report.problem(ForcedRevocation, e.Lock, message, line)
		}
	case pb.EventType_EVENT_TYPE_DEADLOCK:
		w.report.problem(Deadlock, e.Lock, escape.Quoted(owner)+" was chosen as a deadlock victim.", line)
	case pb.EventType_EVENT_TYPE_WRITE_REJECTED:
		w.report.doubt(ExpiredUse, e.Lock, "A client kept writing after its lease had ended. "+
			"Fencing rejected this write, but its other work was unprotected.", line)
	}
}

func (w *watchChecker) grant(next watchedGrant) {
	previous, ok := w.latest[next.Lock]
	lines := []Line{previous.line, next.line}
	if ok && next.Token <= previous.Token {
		w.report.problem(TokenReused, next.Lock, reusedTokenMessage(next.Token, previous.Token), lines...)
	}
	if w.held[next.Lock] && (previous.isExclusive() || next.isExclusive()) {
		// The end of the previous lease may be among the missing revisions.
		certain := w.lastGap <= previous.Revision
		message := fmt.Sprintf("%s was granted the lock, but no event ends the lease of %s.",
			escape.Quoted(next.Session.GetName()), escape.Quoted(previous.Session.GetName()))
		w.report.add(certain, Finding{Kind: TwoHolders, Lock: next.Lock, Message: message, Lines: lines})
	}
	w.latest[next.Lock] = next
	w.held[next.Lock] = true
}
