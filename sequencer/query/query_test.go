package query

import (
	"fmt"
	"testing"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/internal/wire"
	"github.com/leasekeeper/lkactor/sequencer/machine/machinetest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestA6_GetSessionListsWhatItBlocks(t *testing.T) {
	f := machinetest.NewFleet(t)
	get := func(user *access.User) *pb.GetSessionResponse {
		req := &pb.GetSessionRequest{SessionId: "root", Blocked: true}
		resp, _ := Answer(f.Reader(), &pb.Request{Op: &pb.Request_GetSession{GetSession: req}}, f.Now(), user)
		return resp.GetGetSession()
	}
	describe := func(b *pb.GetSessionResponse_Blocked) string {
		return b.Waiter.Session.Name + " " + b.Lock + " " + b.Holder.Name
	}
	f.Acquire("root", "team/R")
	for _, reader := range []string{"a", "b"} {
		f.Request(&pb.AcquireRequest{SessionId: reader, Lock: "secret", Mode: pb.Mode_MODE_SHARED})
		f.Acquire(reader, "team/R")
	}
	f.Acquire("c", "team/C", "secret")
	f.Acquire("d", "team/C")
	f.Queue("team/unrelated", 1)
	machinetest.WantLines(t, get(access.Local()).Blocked, describe,
		"a team/R root", "b team/R root", "c secret a", "d team/C c")
	machinetest.WantLines(t, get(teamViewer).Blocked, describe, "a team/R root", "b team/R root")
	if get(access.Local()).BlockedTruncated {
		t.Error("a complete list is marked as truncated")
	}

	for i := range wire.MaxPageItems {
		f.Acquire(fmt.Sprint("more", i), "team/C")
	}
	if resp := get(access.Local()); len(resp.Blocked) != wire.MaxPageItems || !resp.BlockedTruncated {
		t.Errorf("got %d sessions and truncated=%v, want a full page and true",
			len(resp.Blocked), resp.BlockedTruncated)
	}
}

func TestS_FilteredListsExamineABoundedPage(t *testing.T) {
	f := machinetest.NewFleet(t)
	for i := range maxSurveyed {
		f.Acquire(fmt.Sprint("job", i), fmt.Sprint("lock", i))
	}
	f.Acquire("the-needle", "team/the-needle")
	query := func(req *pb.Request, user *access.User) *pb.Response {
		t.Helper()
		resp, cost := Answer(f.Reader(), req, f.Now(), user)
		if cost == 0 || cost > wire.MaxPageBytes+2*lockQueryBytes {
			t.Errorf("%v cost %d, want at most one page", req, cost)
		}
		return resp
	}
	locks := func(req *pb.ListLocksRequest, user *access.User) *pb.ListLocksResponse {
		return query(&pb.Request{Op: &pb.Request_ListLocks{ListLocks: req}}, user).GetListLocks()
	}
	sessions := func(req *pb.ListSessionsRequest) *pb.ListSessionsResponse {
		return query(&pb.Request{Op: &pb.Request_ListSessions{ListSessions: req}}, access.Local()).GetListSessions()
	}

	lockPage := locks(&pb.ListLocksRequest{Contains: "needle"}, access.Local())
	machinetest.WantLines(t, lockPage.Locks, (*pb.Lock).GetName)
	lockPage = locks(&pb.ListLocksRequest{Contains: "needle", Cursor: lockPage.NextCursor}, access.Local())
	machinetest.WantLines(t, lockPage.Locks, (*pb.Lock).GetName, "team/the-needle")
	lockPage = locks(&pb.ListLocksRequest{Host: "nowhere"}, access.Local())
	if lockPage.Locks != nil || lockPage.NextCursor == "" {
		t.Errorf("got %d locks and the cursor %q, want none and a cursor", len(lockPage.Locks), lockPage.NextCursor)
	}
	lockPage = locks(&pb.ListLocksRequest{Contains: "lock"}, teamViewer)
	if lockPage.Locks != nil || lockPage.NextCursor != "" {
		t.Errorf("a user with one prefix got %v", lockPage)
	}

	nameOf := func(s *pb.Session) string { return s.Info.Name }
	sessionPage := sessions(&pb.ListSessionsRequest{Contains: "needle"})
	machinetest.WantLines(t, sessionPage.Sessions, nameOf)
	sessionPage = sessions(&pb.ListSessionsRequest{Contains: "needle", Cursor: sessionPage.NextCursor})
	machinetest.WantLines(t, sessionPage.Sessions, nameOf, "the-needle")
}

func TestQueryPaysForEachLockThatItAsks(t *testing.T) {
	f := machinetest.NewFleet(t)
	f.Acquire("job", "A", "B", "C")
	_, cost := Answer(f.Reader(), &pb.Request{Op: &pb.Request_ListLocks{}}, f.Now(), access.Local())
	if cost != 3*lockQueryBytes {
		t.Errorf("listing three locks costs %d, want %d", cost, 3*lockQueryBytes)
	}
}

func TestReadPaysOnlyIfItAsksAnActor(t *testing.T) {
	f := machinetest.NewFleet(t)
	f.Acquire("gone", "idle")
	f.Write("idle", 1)
	f.Close("gone")
	f.Acquire("job", "held", "empty")
	f.Write("held", 1)
	for lock, want := range map[string]int{"held": lockQueryBytes, "idle": 0, "empty": 0} {
		read := &pb.Request{Op: &pb.Request_Read{Read: &pb.ReadRequest{Lock: lock, Key: "k"}}}
		if _, cost := Answer(f.Reader(), read, f.Now(), access.Local()); cost != want {
			t.Errorf("reading from %s costs %d, want %d", lock, cost, want)
		}
	}
}

func TestS_StoredLocksCostTheSameAmongManyOthers(t *testing.T) {
	f := machinetest.NewFleet(t)
	for i := range 2 * wire.MaxPageItems {
		f.Acquire("busy", fmt.Sprint("team/held/", i))
	}
	for _, lock := range []string{"secret", "team/a", "team/b", "team/z"} {
		f.Acquire("writer", lock)
		f.Write(lock, 1)
	}
	f.Close("writer")

	list := func(cursor string) *pb.ListLocksResponse {
		req := &pb.ListLocksRequest{Stored: true, PageSize: 2, Cursor: cursor}
		resp, cost := Answer(f.Reader(), &pb.Request{Op: &pb.Request_ListLocks{ListLocks: req}}, f.Now(), teamViewer)
		if cost != 0 {
			t.Errorf("the page costs %d, although it needs to examine only idle locks that it returns", cost)
		}
		return resp.GetListLocks()
	}
	first := list("")
	machinetest.WantLines(t, first.Locks, (*pb.Lock).GetName, "team/a", "team/b")
	machinetest.WantLines(t, list(first.NextCursor).Locks, (*pb.Lock).GetName, "team/z")
}
