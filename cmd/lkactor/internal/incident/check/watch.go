package check

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"slices"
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

// conflictsIn returns the leases of held that cannot be held together with g, oldest first. The
// leases of held must be compatible with each other.
func (g watchedGrant) conflictsIn(held map[int64]watchedGrant) []watchedGrant {
	isSharedWithoutSlot := g.Mode == pb.Mode_MODE_SHARED && g.Slot == nil
	if isSharedWithoutSlot && len(held) > 1 {
		return nil // an exclusive holder would be the only one
	}
	var conflicts []watchedGrant
	for _, other := range held {
		sameSlot := g.Slot != nil && other.Slot != nil && *g.Slot == *other.Slot
		if g.isExclusive() || other.isExclusive() || sameSlot {
			conflicts = append(conflicts, other)
		}
	}
	slices.SortFunc(conflicts, func(a, b watchedGrant) int { return cmp.Compare(a.Token, b.Token) })
	return conflicts
}

// A watchChecker checks the events of a server. They are in order and on one clock, so timestamps
// play no part.
type watchChecker struct {
	report   *Report
	revision uint64                            // of the previous event
	lastGap  uint64                            // the revision that follows the latest missing one
	latest   map[string]watchedGrant           // by lock
	held     map[string]map[int64]watchedGrant // by lock and token: the leases that have yet to end
	// unfiltered is set by an event about a session, which watch omits if it is given a prefix.
	unfiltered bool
}

// checkWatch reports what checkHistory does, and also grants that conflict with earlier ones.
func checkWatch(ctx context.Context, name string, in *bufio.Reader) (*Report, error) {
	w := &watchChecker{
		report: newReport(),
		latest: make(map[string]watchedGrant),
		held:   make(map[string]map[int64]watchedGrant),
	}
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
	w.report.contended = len(w.latest) > 0 // the server's events show every owner, so one grant will do
	if w.lastGap != 0 && w.unfiltered {
		w.report.doubt(Truncated, "", fmt.Sprintf("Events before revision %d are missing. "+
			"Lines were lost, or the watch was limited by --session or by its user's roles.", w.lastGap))
	} else if w.lastGap != 0 {
		w.report.note("Some revisions are missing, as when watch is given a prefix. They were not checked.")
	}
	return w.report.finish(), nil
}

func (w *watchChecker) add(e *pb.Event, line Line) {
	if e.Revision <= w.revision {
		w.report.doubt(Truncated, "", "The revisions go backward, so events are repeated or out of order.", line)
		clear(w.latest)
		clear(w.held)
	} else if w.revision != 0 && e.Revision > w.revision+1 {
		w.lastGap = e.Revision
	}
	w.revision = e.Revision

	owner := e.Session.GetName()
	w.report.count(cli.EnumName(e.Type), e.Lock, owner)
	switch e.Type {
	case pb.EventType_EVENT_TYPE_SESSION_OPENED, pb.EventType_EVENT_TYPE_SESSION_ENDED:
		w.unfiltered = true
	case pb.EventType_EVENT_TYPE_GRANTED:
		w.grant(watchedGrant{e, line})
	case pb.EventType_EVENT_TYPE_LEASE_ENDED:
		delete(w.held[e.Lock], e.Token)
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

	if w.held[next.Lock] == nil {
		w.held[next.Lock] = make(map[int64]watchedGrant)
	}
	held := w.held[next.Lock]
	for _, holder := range next.conflictsIn(held) {
		delete(held, holder.Token)
		// The end of that lease may be among the missing revisions.
		certain := w.lastGap <= holder.Revision
		message := fmt.Sprintf("%s was granted the lock, but no event ends the lease of %s.",
			escape.Quoted(next.Session.GetName()), escape.Quoted(holder.Session.GetName()))
		w.report.add(certain, Finding{
			Kind:    TwoHolders,
			Lock:    next.Lock,
			Message: message,
			Lines:   []Line{holder.line, next.line},
		})
	}
	w.latest[next.Lock] = next
	held[next.Token] = next
}
