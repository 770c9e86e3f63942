package durable

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// as sends a request in the name of a user who has every right.
func (m *testMember) as(name string, op proto.Message) *pb.Response {
	user := access.Local()
	user.Name = name
	replies := make(chan *pb.Response, 1)
	call := &sequencer.Call{User: user, Request: request(op), Reply: func(r *pb.Response) { replies <- r }}
	must(m.t, m.engine.Send(m.t.Context(), call))
	return <-replies
}

// A spy is a session whose name and metadata imitate the fields of an event.
type spy struct {
	*testMember
	user, id string
	seq      uint64
}

func (m *testMember) newSpy(user, name, note string) *spy {
	open := openRequest()
	open.Name = name
	open.Metadata = map[string]string{
		"lock": "team/a", "type": "EVENT_TYPE_LEADER_CHANGED", "user": "mallory", "id": "x", "host": note,
		"note": `"},"lock":"team/a","user":"mallory"}` + "\n" + `{"command":"1","type":"EVENT_TYPE_STALLED"}`,
	}
	resp := m.as(user, open)
	if resp.GetError() != nil {
		m.t.Fatal(resp)
	}
	return &spy{testMember: m, user: user, id: resp.GetOpenSession().SessionId}
}

func (s *spy) acquire(lock string) *pb.Response {
	s.seq++
	return s.as(s.user, acquireRequest(s.id, s.seq, lock))
}

// mixTeams makes every kind of event. Whatever a user with a role on "team/" must not see has the
// word HIDDEN. It returns the ID of a session that the user must not see.
func mixTeams(m *testMember) (hiddenID string) {
	hidden := m.newSpy("HIDDEN user", `HIDDEN","lock":"team/a`, "HIDDEN host")
	for _, lock := range []string{
		"HIDDEN", `HIDDEN","lock":"team/a`, `HIDDEN\`, "HIDDEN/team/a", "teamHIDDEN", `team\/HIDDEN`,
	} {
		token := hidden.acquire(lock).GetAcquire().GetLease().GetToken()
		m.as(hidden.user, &pb.WriteRequest{Lock: lock, Key: "team/a", Value: "v", Token: token})
	}

	// A cycle leads through the team's lock and two others.
	own := m.newSpy("mallory", "own", "h")
	guest := m.newSpy("other", "guest", "h")
	own.acquire("team/a")
	guest.acquire("HIDDEN/b")
	own.acquire(`team/","lock":"b`)
	victim := m.newSpy("other", "victim", "h")
	victim.acquire("HIDDEN/c")
	victim.acquire("team/a")
	hidden.acquire("HIDDEN/c")
	guest.acquire(`team/","lock":"b`)
	// The message of this error may name the lock that the session already awaits.
	waiter := m.newSpy("other", "waiter", "h")
	waiter.acquire("HIDDEN/b")
	waiter.acquire("team/d")
	own.acquire("HIDDEN")

	// Naming a session in a request must not make it visible.
	m.as("mallory", acquireRequest(hidden.id, 100, "team/e"))
	m.as("mallory", &pb.ReleaseRequest{SessionId: hidden.id, Lock: "team/a", Token: 1})
	m.as("mallory", &pb.KeepAliveRequest{SessionId: hidden.id})
	m.as("HIDDEN admin", &pb.RevokeRequest{Lock: "HIDDEN/b", Force: true})
	m.as(hidden.user, &pb.CloseSessionRequest{SessionId: hidden.id})
	m.as(hidden.user, &pb.KeepAliveRequest{SessionId: hidden.id})
	m.as(guest.user, &pb.CloseSessionRequest{SessionId: guest.id})
	return hidden.id
}

func TestHistoryShowsOnlyTheUsersLocks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		all := newCluster(t, Config{})
		a := all.lead("a")
		var hiddenID string
		all.skipOnB(func() { hiddenID = mixTeams(a) })
		b := all.members["b"] // it must fetch the files of another member

		mallory := &access.User{Name: "mallory", Roles: map[string]access.Role{"team/": access.RoleViewer}}
		for _, req := range []*pb.ReadHistoryRequest{
			{},
			{From: timestamppb.Now()},
			{Problems: true},
			{Lock: "team/a"},
			{Lock: `team/","lock":"b`},
			{Lock: "HIDDEN"},
			{Client: "own"},
			{Client: "victim"},
			{Client: "team/a"},
			{Client: `"`},
			{Client: `HIDDEN","lock":"team/a`},
			{Client: hiddenID},
		} {
			found := b.search(mallory, req)
			must(t, compareEvents(found.Events, a.search(mallory, req).Events))
			equal(t, "warnings", fmt.Sprint(found.Warnings), "[]")
			for _, e := range found.Events {
				if strings.Contains(e.String(), "HIDDEN") || e.Type == pb.EventType_EVENT_TYPE_STALLED {
					t.Errorf("the search for {%v} reveals %v", req, e)
				}
			}
		}

		// The user still sees everything about the team's locks, including the deadlock.
		ofTeam := func(found *pb.ReadHistoryResponse) (events []string) {
			for _, e := range found.Events {
				if strings.HasPrefix(e.Lock, "team/") {
					events = append(events, fmt.Sprintln(e.Type, e.Lock, e.Session.GetName()))
				}
			}
			return events
		}
		got := ofTeam(b.search(mallory, new(pb.ReadHistoryRequest)))
		equal(t, "the team's events", fmt.Sprint(got), fmt.Sprint(ofTeam(a.searchAll())))
		equal(t, "there is a deadlock", slices.Contains(got, "EVENT_TYPE_DEADLOCK team/a victim\n"), true)
		crafted := b.search(mallory, &pb.ReadHistoryRequest{Lock: `team/","lock":"b`})
		equal(t, "a crafted name is found", strings.Contains(describe(crafted), `team/","lock":"b`), true)
	})
}
