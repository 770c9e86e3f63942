package history_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestViewerSeesItsLocksAndNothingElse(t *testing.T) {
	forEachHistory(t, func(t *testing.T, s *service, dirs []string) {
		for _, req := range []*pb.ReadHistoryRequest{
			{}, {Problems: true}, {Lock: "blue/0"}, {Lock: "red/0"}, {Client: "blueetl"}, {Client: "id-3"}, {Client: "h"},
			{SessionPrefix: "blue"}, {SessionPrefix: "red"},
		} {
			if got := text(search(t, req, viewer("eve", "red/"), dirs...).Events); strings.Contains(got, "blue") {
				t.Errorf("%v: got\n%s", req, got)
			}
		}
		isOther := func(e *pb.Event) bool {
			return !strings.HasPrefix(e.Lock, "red/") || e.Revision == 0 || e.ClosedBy != nil
		}
		got := search(t, new(pb.ReadHistoryRequest), viewer("eve", "red/"), dirs...).Events
		if text(slices.DeleteFunc(got, isOther)) != text(slices.DeleteFunc(s.events, isOther)) {
			t.Error("the viewer has missed events of its locks")
		}
	})
}

func TestSessionPrefixSelectsOnlyThoseSessions(t *testing.T) {
	s, members, dirs := newService(t, 1)
	job := s.open("blue", `run"1/job`, time.Hour)
	s.lock(s.open("blue", `run-run"1/job`, time.Hour), "red/1")
	s.lock(job, "red/0")
	s.lock(job, "blue/0")
	s.acquire(s.open("blue", "waiter", time.Hour), &pb.AcquireRequest{Lock: "red/0"})
	members[0].EndFile()
	s.send("blue", &pb.CloseSessionRequest{SessionId: job})
	must(t, members[0].Stop())

	for prefix, want := range map[string]string{
		"":     "SESSION_OPENED, GRANTED red/0, GRANTED blue/0, LEASE_ENDED blue/0, LEASE_ENDED red/0, SESSION_ENDED",
		"red/": "SESSION_OPENED, GRANTED red/0, LEASE_ENDED red/0, SESSION_ENDED",
	} {
		var got []string
		for _, e := range search(t, &pb.ReadHistoryRequest{SessionPrefix: `run"1/`}, viewer("eve", prefix), dirs...).Events {
			got = append(got, strings.TrimSpace(strings.TrimPrefix(e.Type.String(), "EVENT_TYPE_")+" "+e.Lock))
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("a viewer of %q got %q, want %s", prefix, got, want)
		}
	}
}

func TestViewerSeesTheSessionsOnItsLocks(t *testing.T) {
	s, members, dirs := newService(t, 1)
	s.open("red", "idle", time.Hour)
	s.open("blue", "hidden", time.Hour)
	guest := s.open("blue", "guest", time.Second)
	s.lock(guest, "red/0")
	s.tick(2 * time.Second)
	s.send("blue", &pb.KeepAliveRequest{SessionId: guest})
	must(t, members[0].Stop())

	var got []string
	for _, e := range search(t, new(pb.ReadHistoryRequest), viewer("red", "red/"), dirs...).Events {
		got = append(got, strings.TrimPrefix(e.Type.String(), "EVENT_TYPE_")+" "+e.Session.GetName()+e.Error.GetMessage())
	}
	want := []string{
		"SESSION_OPENED idle", "SESSION_OPENED guest", "GRANTED guest", "LEASE_ENDED guest", "SESSION_ENDED guest",
		"REJECTED session not found",
	}
	if got = slices.DeleteFunc(got, func(s string) bool { return s == "STALLED " }); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestNamingASessionDoesNotRevealIt(t *testing.T) {
	s, members, dirs := newService(t, 1)
	victim := s.open("blue", "hidden", time.Hour)
	s.send("red", &pb.ReleaseRequest{SessionId: victim, Lock: "red/0", Token: 1})
	s.send("red", &pb.AcquireRequest{SessionId: victim, Lock: "red/0", Seq: 1})
	s.send("red", &pb.KeepAliveRequest{SessionId: victim})
	s.send("blue", &pb.CloseSessionRequest{SessionId: victim})
	must(t, members[0].Stop())
	for _, req := range []*pb.ReadHistoryRequest{{}, {Client: victim}, {Client: "hidden"}} {
		got := search(t, req, viewer("red", "red/"), dirs...)
		if text := text(got.Events); len(got.Events) != 3 || strings.Contains(text, "hidden") {
			t.Errorf("%v: got\n%s", req, text)
		}
	}
}

func TestCycleIsRedacted(t *testing.T) {
	s, members, dirs := newService(t, 1)
	locks := []string{"red/0", "blue/1", "blue/2"}
	ids := []string{s.open("ops", "old", time.Hour), s.open("ops", "hidden", time.Hour), s.open("ops", "young", time.Hour)}
	for i, id := range ids {
		s.lock(id, locks[i])
	}
	for _, i := range []int{2, 0, 1} {
		s.lock(ids[i], locks[(i+1)%3])
	}
	must(t, members[0].Stop())

	// The answers must not tell a session or lock on the cycle from one that does not exist.
	eve := viewer("eve", "red/")
	want := text(search(t, &pb.ReadHistoryRequest{Client: "nobody"}, eve, dirs...).Events)
	for _, req := range []*pb.ReadHistoryRequest{{Client: "hidden"}, {Lock: "blue/1"}} {
		if got := text(search(t, req, eve, dirs...).Events); got != want {
			t.Errorf("%v: got\n%s\nwant\n%s", req, got, want)
		}
	}
	if !strings.Contains(want, "DEADLOCK") || strings.Contains(want, "hidden") || strings.Contains(want, "blue/") {
		t.Errorf("got\n%s", want)
	}
}
