package durable

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/history"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A segment has the events of consecutive commands: a history file, or the result of a search
// between two gaps.
type segment struct {
	name        string
	after, last uint64 // it has at least the commands after the first of these, up to the second
	repeated    []*pb.Event
	events      []*pb.Event // without the marks
}

func (c *segment) add(e *pb.Event) {
	c.last = max(c.last, e.Command)
	if e.Repeated {
		c.repeated = append(c.repeated, e)
	} else if e.Type != pb.EventType_EVENT_TYPE_PROGRESS {
		c.events = append(c.events, e)
	}
}

// historyTexts returns the history files of a data directory, and their uncompressed content.
func historyTexts(t testing.TB, dir string) (files []history.File, texts []string) {
	t.Helper()
	dir = filepath.Join(dir, historyDir)
	files, err := history.List(dir)
	must(t, err)
	for _, file := range files {
		in, err := history.Open(dir, file)
		must(t, err)
		content, err := history.Decompress(bufio.NewReader(in))
		must(t, err)
		text, err := io.ReadAll(content)
		must(t, errors.Join(err, in.Close()))
		texts = append(texts, string(text))
	}
	return files, texts
}

// readSegments reads the history files of a data directory, without the help of a search.
func readSegments(t testing.TB, dir string) (segments []*segment) {
	t.Helper()
	files, texts := historyTexts(t, dir)
	for i, file := range files {
		c := &segment{name: filepath.Join(dir, historyDir, file.Name), after: file.Applied}
		_, body, _ := strings.Cut(texts[i], "\n")
		for line := range strings.Lines(body) {
			e := new(pb.Event)
			must(t, protojson.Unmarshal([]byte(line), e))
			c.add(e)
		}
		segments = append(segments, c)
	}
	if len(segments) == 0 {
		t.Fatalf("%s has no history", dir)
	}
	return segments
}

// splitAtGaps returns the segments of a search for everything. They omit the commands next to a
// gap, whose events may be incomplete, from their range.
func splitAtGaps(name string, events []*pb.Event) (segments []*segment) {
	var c *segment
	for _, e := range events {
		if e.Type == pb.EventType_EVENT_TYPE_GAP {
			if c != nil {
				c.last = e.Command
			}
			c = nil
			continue
		}
		if c == nil {
			c = &segment{name: name, after: e.Command}
			segments = append(segments, c)
		}
		c.add(e)
	}
	return segments
}

// A ledger is the state that events add up to.
type ledger struct {
	claims   map[string][]*pb.Event // by lock: the events that began them, requests in queue order
	tokens   map[string]int64       // by lock: the latest that was granted
	revision uint64                 // 0 if it is unknown
	gaps     int
}

var claimStarts = map[pb.EventType]pb.EventType{
	pb.EventType_EVENT_TYPE_WITHDRAWN:      pb.EventType_EVENT_TYPE_QUEUED,
	pb.EventType_EVENT_TYPE_LEASE_ENDED:    pb.EventType_EVENT_TYPE_GRANTED,
	pb.EventType_EVENT_TYPE_MIN_HOLD_ENDED: pb.EventType_EVENT_TYPE_MIN_HOLD_STARTED,
}

func newLedger(repeated []*pb.Event) *ledger {
	l := &ledger{claims: map[string][]*pb.Event{}, tokens: map[string]int64{}}
	for _, e := range repeated {
		l.begin(e)
	}
	return l
}

func (l *ledger) begin(e *pb.Event) { l.claims[e.Lock] = append(l.claims[e.Lock], proto.CloneOf(e)) }

// enqueue adds a request at its position, which for a replacement or a set need not be the last
// (N13, N15).
func (l *ledger) enqueue(e *pb.Event) {
	var position uint32
	for i, claim := range l.claims[e.Lock] {
		if claim.Type != pb.EventType_EVENT_TYPE_QUEUED {
			continue
		}
		position++
		if position == e.Position {
			l.claims[e.Lock] = slices.Insert(l.claims[e.Lock], i, proto.CloneOf(e))
			return
		}
	}
	l.begin(e)
}

func (l *ledger) removeSize(lock string) {
	isSize := func(e *pb.Event) bool { return e.Type == pb.EventType_EVENT_TYPE_SIZE_SET }
	l.claims[lock] = slices.DeleteFunc(l.claims[lock], isSize)
}

// find returns the index of a claim that has the lock and the session of e, or -1.
func (l *ledger) find(kind pb.EventType, e *pb.Event) int {
	return slices.IndexFunc(l.claims[e.Lock], func(claim *pb.Event) bool {
		return claim.Type == kind && claim.Session.Id == e.Session.Id
	})
}

func (l *ledger) apply(e *pb.Event) error {
	if e.Revision > 0 {
		if l.revision > 0 && e.Revision != l.revision+1 {
			return fmt.Errorf("it follows revision %d", l.revision)
		}
		l.revision = e.Revision
	}
	switch e.Type {
	case pb.EventType_EVENT_TYPE_GRANTED:
		if e.Token <= l.tokens[e.Lock] {
			return fmt.Errorf("it follows token %d", l.tokens[e.Lock])
		}
		l.tokens[e.Lock] = e.Token
		if i := l.find(pb.EventType_EVENT_TYPE_QUEUED, e); i >= 0 {
			l.claims[e.Lock] = slices.Delete(l.claims[e.Lock], i, i+1)
		}
		l.begin(e)
	case pb.EventType_EVENT_TYPE_QUEUED:
		l.enqueue(e)
	case pb.EventType_EVENT_TYPE_MIN_HOLD_STARTED:
		l.begin(e)
	case pb.EventType_EVENT_TYPE_SIZE_SET:
		l.removeSize(e.Lock)
		l.begin(e)
	case pb.EventType_EVENT_TYPE_SIZE_REMOVED:
		l.removeSize(e.Lock)
	case pb.EventType_EVENT_TYPE_REVOKED:
		i := l.find(pb.EventType_EVENT_TYPE_GRANTED, e)
		if i < 0 {
			return errors.New("there is no such lease")
		}
		l.claims[e.Lock][i].Revoked = true
	}
	if start, ok := claimStarts[e.Type]; ok {
		i := l.find(start, e)
		if i < 0 || l.claims[e.Lock][i].Token != e.Token {
			return errors.New("it ends something that has not begun")
		}
		l.claims[e.Lock] = slices.Delete(l.claims[e.Lock], i, i+1)
	}
	return nil
}

// String lists the queue, the holders, the minimum hold and the size of each lock.
func (l *ledger) String() string {
	var text strings.Builder
	for _, lock := range slices.Sorted(maps.Keys(l.claims)) {
		byType := func(a, b *pb.Event) int { return cmp.Or(cmp.Compare(a.Type, b.Type), cmp.Compare(a.Token, b.Token)) }
		for _, e := range slices.SortedStableFunc(slices.Values(l.claims[lock]), byType) {
			fmt.Fprintf(&text, "%q %v %v token %d", lock, e.Type, e.Session, e.Token)
			if e.Type == pb.EventType_EVENT_TYPE_SIZE_SET {
				fmt.Fprintf(&text, " size %d by %q", e.GetSize(), e.User)
			} else if e.Type != pb.EventType_EVENT_TYPE_MIN_HOLD_STARTED {
				fmt.Fprintf(&text, " %v slot %d of %d revoked %t", e.Mode, e.GetSlot(), e.Limit, e.Revoked)
				fmt.Fprintf(&text, " latest %d once %q", e.Latest, e.Once)
			}
			text.WriteByte('\n')
		}
	}
	return text.String()
}

// addUp applies all events. It checks that each revision occurs once, and that a segment repeats
// the state that the previous one adds up to, unless there is a gap between them.
func addUp(segments []*segment) (*ledger, error) {
	l := newLedger(nil)
	for i, c := range segments {
		start := newLedger(c.repeated)
		switch {
		case i == 0:
			l = start
		case c.after > segments[i-1].last:
			start.gaps = l.gaps + 1
			l = start
		case c.after < segments[i-1].last:
			return nil, fmt.Errorf("%s overlaps what precedes it, which ends at %d", c.name, segments[i-1].last)
		case start.String() != l.String():
			return nil, fmt.Errorf("%s repeats\n%vbut the earlier events add up to\n%v", c.name, start, l)
		}
		for j, e := range c.events {
			err := l.apply(e)
			if j > 0 && e.Command < c.events[j-1].Command {
				err = errors.New("it follows a later command")
			}
			if e.Cause == pb.Cause_CAUSE_MOVED && !isQueuedAgain(e, c.events[j+1:]) && e.Command < c.last {
				err = errors.New("its command does not queue the set again")
			}
			if err != nil {
				return nil, fmt.Errorf("%s has %v, but %w", c.name, e, err)
			}
		}
	}
	return l, nil
}

// isQueuedAgain reports whether the command that has moved a set goes on to queue it (N15).
func isQueuedAgain(move *pb.Event, later []*pb.Event) bool {
	for _, e := range later {
		if e.Session.GetId() == move.Session.Id {
			return e.Command == move.Command && e.Type == pb.EventType_EVENT_TYPE_QUEUED
		}
	}
	return false
}

// checkHistory checks that a member's files add up to its state, and returns the number of gaps.
func checkHistory(segments []*segment, state []*pb.SnapshotRecord) (gaps int, err error) {
	got, err := addUp(segments)
	if err != nil {
		return 0, err
	}
	if want := ledgerOf(state); got.String() != want.String() {
		return 0, fmt.Errorf("the events add up to\n%vbut the state is\n%v", got, want)
	}
	for _, record := range state {
		if token, ok := got.tokens[record.GetLock().GetName()]; ok && token != record.GetLock().LastToken {
			return 0, fmt.Errorf("the last grant has token %d, but the state is %v", token, record)
		}
	}
	if want := state[0].GetEngine().Revision; got.revision > 0 && got.revision != want {
		return 0, fmt.Errorf("the events end at revision %d, but the state at %d", got.revision, want)
	}
	if first := segments[0]; first.after == 0 {
		i := slices.IndexFunc(first.events, func(e *pb.Event) bool { return e.Revision > 0 })
		if i >= 0 && first.events[i].Revision != 1 {
			return 0, fmt.Errorf("%s begins with %v", first.name, first.events[i])
		}
	}
	return got.gaps, nil
}

// ledgerOf returns the claims of a state.
func ledgerOf(state []*pb.SnapshotRecord) *ledger {
	sessions := make(map[string]*pb.SessionInfo)
	for _, record := range state {
		info := record.GetSession().GetInfo()
		sessions[info.GetId()] = info
	}
	l := newLedger(nil)
	for _, record := range state {
		lock := record.GetLock()
		for _, c := range lock.GetEntries() {
			e := &pb.Event{
				Type: pb.EventType_EVENT_TYPE_GRANTED, Lock: lock.Name, Session: sessions[c.SessionId], Token: c.Token,
				Mode: c.Options.Mode, Slot: &c.Slot, Limit: c.Options.Limit, Revoked: c.Revoked,
				Latest: c.Options.Latest, Once: c.Options.Once,
			}
			if c.Token == 0 {
				e.Type = pb.EventType_EVENT_TYPE_QUEUED
			}
			l.begin(e)
		}
		if hold := lock.GetMinHold(); hold != nil {
			const kind = pb.EventType_EVENT_TYPE_MIN_HOLD_STARTED
			l.begin(&pb.Event{Type: kind, Lock: lock.Name, Session: hold.Session, Token: hold.Token})
		}
		if size := lock.GetSize(); size != nil {
			const kind = pb.EventType_EVENT_TYPE_SIZE_SET
			l.begin(&pb.Event{Type: kind, Lock: lock.Name, Size: &size.Slots, User: size.User})
		}
	}
	return l
}

// compareHistories checks that any two segments have the same events for the commands that both
// have.
func compareHistories(segments []*segment) error {
	for i, a := range segments {
		for _, b := range segments[:i] {
			after := max(a.after, b.after)
			last := min(a.last, b.last)
			if after >= last {
				continue
			}
			if err := compareEvents(a.between(after, last), b.between(after, last)); err != nil {
				return fmt.Errorf("%s differs from %s: %w", a.name, b.name, err)
			}
		}
	}
	return nil
}

// between returns the events of some commands. It removes the fields that look back over earlier
// outages, which a member forgets when it starts from a snapshot.
func (c *segment) between(after, last uint64) (events []*pb.Event) {
	for _, e := range c.events {
		if e.Command <= after || e.Command > last {
			continue
		}
		e = proto.CloneOf(e)
		e.Since = nil
		e.Silence = nil
		e.Outage = nil
		if e.Blocker != nil {
			e.Blocker.Since = nil
		}
		events = append(events, e)
	}
	return events
}

func compareEvents(got, want []*pb.Event) error {
	for i := range min(len(got), len(want)) {
		if !proto.Equal(got[i], want[i]) {
			return fmt.Errorf("got the event\n%v, want\n%v", got[i], want[i])
		}
	}
	if len(got) != len(want) {
		return fmt.Errorf("got %d events, want %d", len(got), len(want))
	}
	return nil
}

// stopAndCheckHistory checks that the history adds up to the member's final state. It returns the
// segments.
func (m *testMember) stopAndCheckHistory(wantGaps int) []*segment {
	m.t.Helper()
	m.backend.Stop()
	state := m.records()
	m.stop()
	segments := readSegments(m.t, m.dir)
	gaps, err := checkHistory(segments, state)
	must(m.t, err)
	equal(m.t, "gaps in the history", gaps, wantGaps)
	return segments
}

// search calls ReadHistory, and merges the responses.
func (m *testMember) search(user *access.User, req *pb.ReadHistoryRequest) *pb.ReadHistoryResponse {
	m.t.Helper()
	all := new(pb.ReadHistoryResponse)
	must(m.t, m.ReadHistory(m.t.Context(), req, user, nil, func(page *pb.ReadHistoryResponse) error {
		all.First = nil // proto.Merge would mix two times
		all.Last = nil
		all.Position = nil
		proto.Merge(all, page)
		return nil
	}))
	for _, e := range all.Events {
		e.WithoutLease = false // only a search sets it, and the tests compare the events with files
	}
	return all
}

func (m *testMember) searchAll() *pb.ReadHistoryResponse {
	m.t.Helper()
	return m.search(access.Local(), new(pb.ReadHistoryRequest))
}
