package server

import (
	"errors"
	"net/http"
	"regexp"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestEveryRPCChecksRole(t *testing.T) {
	h := start(t, Config{Authenticate: byRole})
	readOnly := regexp.MustCompile(`/(Get|List|Watch|Batch)`)
	for service, role := range map[protoreflect.ServiceDescriptor]Role{
		pb.File_lkactor_v1_lock_proto.Services().Get(0):  RoleUser,
		pb.File_lkactor_v1_admin_proto.Services().Get(0): RoleAdmin,
	} {
		for i := range service.Methods().Len() {
			method, required := string(service.Name()+"/"+service.Methods().Get(i).Name()), role
			if readOnly.MatchString(method) {
				required = RoleViewer
			}
			h.call(method, `{}`).fails("unauthenticated", "UNAUTHENTICATED")
			for role := range RoleAdmin + 1 {
				r := h.as(role.String()).stream(method, `{}`)()
				if role < required {
					r.fails("permission_denied", "PERMISSION_DENIED")
				} else if r.status != http.StatusOK && r.status != http.StatusBadRequest {
					t.Errorf("%s as %v: status %d: %s", method, role, r.status, r.body)
				}
			}
		}
	}
}

func TestSessionBelongsToItsUser(t *testing.T) {
	h := start(t, Config{Authenticate: byRole})
	id := h.as("user one").hold("L")
	other := h.as("user two").with(userHeader, "user+one") // the public port ignores this header
	other.call("GetLock", `{"lock": "L"}`).ok("lock.holders.0.session.user=user one")
	other.call("CloseSession", `{"sessionId": %q}`, id).fails("permission_denied", "PERMISSION_DENIED")
}

func TestWatchEndsWhenUserIsRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var removed atomic.Bool
		h := startOn(t, newPipeListener(), Config{Authenticate: func(*http.Request) (User, error) {
			if removed.Load() {
				return User{}, errors.New("invalid API key")
			}
			return User{Name: "ops"}, nil
		}})
		next := h.stream("Watch", `{}`)
		next().ok("events=[]")
		removed.Store(true)
		next().has("error.reason=REASON_UNAUTHENTICATED")
	})
}

func TestHostAndOriginChecks(t *testing.T) {
	h := start(t, Config{})
	h.with("Origin", h.url()).call("ListLocks", `{}`).ok()
	h.with("Origin", "http://evil.example").call("ListLocks", `{}`).fails("permission_denied", "PERMISSION_DENIED")
	h.with("Host", "localhost:7411").call("ListLocks", `{}`).ok()
	h.with("Host", "[::1]").call("ListLocks", `{}`).ok()
	h.with("Host", "evil.example").call("ListLocks", `{}`).fails("permission_denied", "PERMISSION_DENIED")

	h = start(t, Config{Authenticate: byRole}).with("Cookie", loginCookie+"=admin")
	h.with("Host", "locks.example").call("ListLocks", `{}`).ok()
	h.with("Origin", "http://evil.example").call("ListLocks", `{}`).fails("permission_denied", "PERMISSION_DENIED")
}
