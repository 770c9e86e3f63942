package query

import (
	"fmt"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/machine/machinetest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// searchAll returns the sessions of all pages, and the cursors between them.
func searchAll(
	t *testing.T, f *machinetest.Fleet, req *pb.ListSessionsRequest, user *access.User,
) (sessions []*pb.Session, cursors []string) {
	t.Helper()
	for range 100 {
		resp, _ := Answer(f.Reader(), &pb.Request{Op: &pb.Request_ListSessions{ListSessions: req}}, f.Now(), user)
		if err := resp.GetError(); err != nil {
			t.Fatal(err)
		}
		sessions = append(sessions, resp.GetListSessions().Sessions...)
		req.Cursor = resp.GetListSessions().NextCursor
		if req.Cursor == "" {
			return sessions, cursors
		}
		cursors = append(cursors, req.Cursor)
	}
	t.Fatal("the search does not end")
	return nil, nil
}

func sessionName(s *pb.Session) string { return s.Info.Name }

func TestSearchIgnoresCaseAndSurroundingSpaces(t *testing.T) {
	f := machinetest.NewFleet(t)
	f.Acquire("other", "other")
	f.Metadata = map[string]string{pb.MetadataHost: "Batch-1"}
	f.Acquire("Nightly-revenue", "Nightly/revenue")
	for _, filter := range []struct{ contains, host string }{{"nightly", ""}, {" REVENUE ", ""}, {"", "batch-1 "}} {
		sessions, _ := searchAll(t, f, &pb.ListSessionsRequest{Contains: filter.contains, Host: filter.host}, access.Local())
		machinetest.WantLines(t, sessions, sessionName, "Nightly-revenue")
		req := &pb.ListLocksRequest{Contains: filter.contains, Host: filter.host}
		resp, _ := Answer(f.Reader(), &pb.Request{Op: &pb.Request_ListLocks{ListLocks: req}}, f.Now(), access.Local())
		machinetest.WantLines(t, resp.GetListLocks().Locks, (*pb.Lock).GetName, "Nightly/revenue")
	}
}

func TestSearchListsEachGuestOnce(t *testing.T) {
	f := machinetest.NewFleet(t)
	f.Acquire("job-holder", "team/a", "team/b")
	f.Acquire("job-secret", "secret")
	f.Acquire("job-both", "team/c", "team/a")
	f.Acquire("job-waiter", "team/a")
	f.Acquire("unmatched", "team/a")
	f.Acquire("job-last", "team/d", "secret")
	for _, pageSize := range []uint32{1, 2, 0} {
		sessions, cursors := searchAll(t, f, &pb.ListSessionsRequest{Contains: "job", PageSize: pageSize}, teamViewer)
		machinetest.WantLines(t, sessions, sessionName, "job-holder", "job-both", "job-waiter", "job-last")
		if all := fmt.Sprint(sessions, cursors); strings.Contains(all, "secret") {
			t.Errorf("the search reveals a hidden name: %s", all)
		}
	}
	sessions, _ := searchAll(t, f, &pb.ListSessionsRequest{State: pb.ListSessionsRequest_STATE_HOLDING}, teamViewer)
	machinetest.WantLines(t, sessions, sessionName, "job-holder")
}

func TestS_SearchForGuestsExaminesABoundedPage(t *testing.T) {
	f := machinetest.NewFleet(t)
	for i := range maxGuestLocks {
		f.Acquire("wide", fmt.Sprint("team/", i))
	}
	f.Acquire("needle", "team/z")
	sessions, cursors := searchAll(t, f, &pb.ListSessionsRequest{Contains: "e"}, teamViewer)
	machinetest.WantLines(t, sessions, sessionName, "wide", "needle")
	if len(cursors) != 1 {
		t.Errorf("got the cursors %q, want one", cursors)
	}
}

func TestSearchListsOwnSessionsBeforeGuests(t *testing.T) {
	f := machinetest.NewFleet(t)
	for _, name := range []string{"job-mine", "job-own"} {
		open := &pb.Request{Op: &pb.Request_OpenSession{OpenSession: &pb.OpenSessionRequest{Name: name}}}
		f.Apply(&pb.Command{User: teamViewer.Name, NewSessionId: name, Kind: &pb.Command_Request{Request: open}})
	}
	acquire := &pb.Request{Op: &pb.Request_Acquire{Acquire: &pb.AcquireRequest{SessionId: "job-own", Seq: 1, Lock: "team/a"}}}
	f.Apply(&pb.Command{User: teamViewer.Name, Kind: &pb.Command_Request{Request: acquire}})
	f.Acquire("job-guest", "team/a")
	for _, pageSize := range []uint32{1, 2, 3} {
		sessions, _ := searchAll(t, f, &pb.ListSessionsRequest{Contains: "job", PageSize: pageSize}, teamViewer)
		machinetest.WantLines(t, sessions, sessionName, "job-mine", "job-own", "job-guest")
	}
}
