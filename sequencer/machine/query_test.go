package machine_test

import (
	"fmt"
	"testing"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/internal/machinetest"
	"github.com/leasekeeper/lkactor/sequencer/internal/wire"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestA6_GetSessionListsWhatItBlocks(t *testing.T) {
	f := machinetest.NewFleet(t)
	get := func(user *access.User) *pb.GetSessionResponse {
		req := &pb.GetSessionRequest{SessionId: "root", Blocked: true}
		resp, _ := f.Query(&pb.Request{Op: &pb.Request_GetSession{GetSession: req}}, f.Now(), user)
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
		t.Errorf("got %d sessions and truncated=%v, want a full page and true", len(resp.Blocked), resp.BlockedTruncated)
	}
}
