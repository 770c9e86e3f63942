package request

import (
	"reflect"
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
