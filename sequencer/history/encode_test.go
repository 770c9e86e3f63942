package history

import (
	"bytes"
	"reflect"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const awkward = "\"lock\":\"é\\\n\x00<\u2028"

// fill sets every field of m, and of its messages down to the given depth.
func fill(m protoreflect.Message, depth int) {
	switch known := m.Interface().(type) {
	case *timestamppb.Timestamp:
		proto.Merge(known, timestamppb.New(time.Date(2026, 3, 1, 3, 0, 0, 120_000, time.UTC)))
		return
	case *durationpb.Duration:
		proto.Merge(known, durationpb.New(1500*time.Millisecond))
		return
	case *pb.Error:
		proto.Merge(known, &pb.Error{Reason: pb.Reason_REASON_SESSION_NOT_FOUND, Message: awkward})
		return
	}
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		field := fields.Get(i)
		switch {
		case field.IsMap():
			for _, key := range []string{"b", awkward, "", "a"} {
				m.Mutable(field).Map().Set(protoreflect.ValueOf(key).MapKey(), protoreflect.ValueOf(key))
			}
		case field.Message() == nil && field.IsList():
			m.Mutable(field).List().Append(sample(field))
			m.Mutable(field).List().Append(sample(field))
		case field.Message() == nil:
			m.Set(field, sample(field))
		case depth > 0 && field.IsList():
			fill(m.Mutable(field).List().AppendMutable().Message(), depth-1)
			fill(m.Mutable(field).List().AppendMutable().Message(), depth-1)
		case depth > 0:
			fill(m.Mutable(field).Message(), depth-1)
		}
	}
}

// sample returns a value that differs between the fields of a message.
func sample(field protoreflect.FieldDescriptor) protoreflect.Value {
	n := field.Number()
	return protoreflect.ValueOf(map[protoreflect.Kind]any{
		protoreflect.BoolKind:   true,
		protoreflect.EnumKind:   protoreflect.EnumNumber(2),
		protoreflect.StringKind: string(field.Name()) + awkward,
		protoreflect.Uint32Kind: uint32(n) << 24,
		protoreflect.Uint64Kind: uint64(n) << 58,
		protoreflect.Int64Kind:  int64(-n) << 56,
	}[field.Kind()])
}

func TestEveryFieldSurvivesEncoding(t *testing.T) {
	full := new(pb.Event)
	fill(full.ProtoReflect(), 3)
	events := []*pb.Event{full, {}, {Slot: new(uint32(0)), Session: new(pb.SessionInfo), Outage: durationpb.New(0)}}
	full.ProtoReflect().Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		alone := new(pb.Event)
		alone.ProtoReflect().Set(field, value)
		events = append(events, alone)
		return true
	})
	for _, e := range events {
		line := AppendLine(nil, e)
		if got := DecodeLine(line); !proto.Equal(got, e) || bytes.Count(line, []byte("\n")) != 1 {
			t.Errorf("%s decodes to\n%v\nwant\n%v", line, got, e)
		}
		if again := AppendLine(nil, e); !bytes.Equal(again, line) {
			t.Errorf("the same event is both %s and %s", line, again)
		}
	}
}

func TestE3_EventsRepeatOnlyPartOfALargeSession(t *testing.T) {
	x := func(n int) string { return strings.Repeat("x", n) }
	control := func(n int) string { return strings.Repeat("\x01", n) }
	session := func(name string, pairs ...string) *pb.SessionInfo {
		s := &pb.SessionInfo{Id: "id", Name: name, User: "eve", Age: 7, Metadata: make(map[string]string)}
		for i := 0; i < len(pairs); i += 2 {
			s.Metadata[pairs[i]] = pairs[i+1]
		}
		return s
	}
	for name, test := range map[string]struct{ in, want *pb.SessionInfo }{
		"at the limit":   {session("n", "k", x(1016)), session("n", "k", x(1016))},
		"above it":       {session("n", "k", x(1017)), session("n")},
		"longest name":   {session(x(1024), "k", "v"), session(x(1024))},
		"escaped name":   {session(control(169) + "é" + control(800)), session(control(169) + "…")},
		"escaped value":  {session("n", "k", control(200), "pid", "1"), session("n", "pid", "1")},
		"escaped key":    {session("n", strings.Repeat(`"\`, 300), "v"), session("n")},
		"shortest first": {session("n", "a", x(700), "b", x(600), "c", x(600)), session("n", "b", x(600))},
		"after a misfit": {session("n", "a", control(200), "b", x(300)), session("n", "b", x(300))},
		"host too long":  {session("n", "a", x(500), "host", x(1020)), session("n", "a", x(500))},
		"host first":     {session("n", "a", x(500), "host", x(600)), session("n", "host", x(600))},
	} {
		original := proto.CloneOf(test.in)
		got := DecodeLine(AppendLine(nil, &pb.Event{Session: test.in, Blocker: &pb.Event{Session: test.in}}))
		if !proto.Equal(got.Session, test.want) || !proto.Equal(got.Blocker.Session, test.want) {
			t.Errorf("%s: got %v, want the session %v", name, got, test.want)
		}
		if !proto.Equal(test.in, original) {
			t.Errorf("%s: the caller's session was modified", name)
		}
	}
}

func TestE3_LargeDeadlockIsCutOff(t *testing.T) {
	s := &pb.SessionInfo{Name: strings.Repeat("x", 1024)}
	e := &pb.Event{CycleSize: 100}
	for range e.CycleSize {
		e.Deadlocked = append(e.Deadlocked, s)
		e.Cycle = append(e.Cycle, &pb.WaitEdge{Waiter: s, Lock: "L", Blocker: s})
	}
	got := DecodeLine(AppendLine(nil, e))
	if len(got.Deadlocked) != 4 || len(got.Cycle) != 2 || got.CycleSize != 100 {
		t.Errorf("got %d of %d sessions and %d edges, want 4 of 100 and 2",
			len(got.Deadlocked), got.CycleSize, len(got.Cycle))
	}
}

func FuzzHeadAgreesWithTheEvent(f *testing.F) {
	f.Add("exports", "id", "lock", "other", int32(pb.EventType_EVENT_TYPE_GRANTED))
	f.Add("", "id", "lock", "other", int32(pb.EventType_EVENT_TYPE_SESSION_OPENED))
	f.Add("", "id", "lock", "other", int32(pb.EventType_EVENT_TYPE_GRANTED))
	f.Add(`a","session":{"id":"b`, "id", "type", "EVENT_TYPE_PROGRESS", int32(pb.EventType_EVENT_TYPE_QUEUED))
	f.Add(`a\`, `"`, "id", "x", int32(pb.EventType_EVENT_TYPE_LEASE_ENDED))
	f.Add("a", "", "id", "x", int32(pb.EventType_EVENT_TYPE_WRITE_ACCEPTED))
	f.Fuzz(func(t *testing.T, lock, id, key, value string, kind int32) {
		text := AppendLine(nil, &pb.Event{
			Command:  7,
			Revision: 3,
			Type:     pb.EventType(kind),
			Time:     &timestamppb.Timestamp{Nanos: 1000},
			Lock:     lock,
			Session:  &pb.SessionInfo{Id: id, Metadata: map[string]string{key: value}},
		})
		got, ok := parseHead(bytes.TrimSpace(text))
		got.tail = nil // a decoded event has none
		if !ok {
			return
		}
		want := headOf(DecodeLine(text))
		for _, h := range []*head{&got, &want} { // nil and empty are the same
			h.lock = append([]byte{}, h.lock...)
			h.session = append([]byte{}, h.session...)
			h.tail = nil // only a line has one
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s has the head %+v, want %+v", text, got, want)
		}
	})
}
