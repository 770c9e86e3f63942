package request

import (
	"reflect"
	"strconv"
	"testing"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestEveryRequestHasARow(t *testing.T) {
	fields := new(pb.Request).ProtoReflect().Descriptor().Fields()
	if len(kinds) != fields.Len() {
		t.Errorf("the table has %d rows for %d requests", len(kinds), fields.Len())
	}
	for i := range fields.Len() {
		req := new(pb.Request)
		req.ProtoReflect().Mutable(fields.Get(i))
		name := fields.Get(i).Name()
		if kinds[reflect.TypeOf(Message(req))] == nil {
			t.Errorf("%s has no row", name)
		}
		if err := Authorize(access.Local(), req); err != nil {
			t.Errorf("%s from an admin: %v", name, err)
		}
		if Authorize(&access.User{}, req) == nil {
			t.Errorf("%s from a user without roles was authorized", name)
		}
	}
}

func TestEmptyRequestIsInvalid(t *testing.T) {
	for _, req := range []*pb.Request{nil, {}} {
		if Is(req, Query|Session) || SessionID(req) != "" {
			t.Errorf("%v has a trait or a session", req)
		}
		if err := Validate(req); err.GetField() != "op" {
			t.Errorf("Validate(%v) = %v, want an error about op", req, err)
		}
	}
}

func TestSetNeedsTheRightToEachLock(t *testing.T) {
	user := &access.User{Name: "etl", Roles: map[string]access.Role{"etl/": access.RoleUser}}
	for second, allowed := range map[string]bool{"etl/b": true, "other": false} {
		acquire := &pb.AcquireRequest{Locks: []*pb.Claim{{Lock: "etl/a"}, {Lock: second}}}
		if err := Authorize(user, &pb.Request{Op: &pb.Request_Acquire{Acquire: acquire}}); (err == nil) != allowed {
			t.Errorf("a set with %s: %v", second, err)
		}
	}
}

func TestSizeOfASetIsLimited(t *testing.T) {
	acquire := &pb.AcquireRequest{SessionId: "s", Seq: 1}
	req := &pb.Request{Op: &pb.Request_Acquire{Acquire: acquire}}
	for i := range MaxClaims {
		acquire.Locks = append(acquire.Locks, &pb.Claim{Lock: strconv.Itoa(i)})
	}
	if err := Validate(req); err != nil {
		t.Error(err)
	}
	acquire.Locks = append(acquire.Locks, &pb.Claim{Lock: "one more"})
	if err := Validate(req); err.GetField() != "locks" {
		t.Errorf("got %v, want an error about locks", err)
	}
}
