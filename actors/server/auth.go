package server

import (
	"context"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A User is the authenticated sender of a request.
type User struct {
	// Name identifies the owner of a session (N1) and the author of a revocation (N9).
	Name string
	Role Role
}

// A Role is a set of permissions. Each role includes the ones before it.
type Role uint8

const (
	// RoleViewer may inspect locks, sessions, events and the cluster status.
	RoleViewer Role = iota
	// RoleUser may also open sessions, acquire locks and use the store.
	RoleUser
	// RoleAdmin may also revoke leases, change the cluster and take backups.
	RoleAdmin
)

// String returns "viewer", "user" or "admin".
func (r Role) String() string { return [...]string{"viewer", "user", "admin"}[r] }

// require returns an error unless u has at least the given role.
func (u User) require(role Role) *pb.Error {
	if u.Role >= role {
		return nil
	}
	return pb.Errorf(pb.Reason_REASON_PERMISSION_DENIED,
		"permission denied: this call requires the %v role, and %q has the %v role", role, u.Name, u.Role)
}

// requiredRole returns the lowest role that may send req. Unlisted requests are for admins only.
func requiredRole(req *pb.Request) Role {
	switch req.GetOp().(type) {
	case nil: // the engine rejects it as invalid
		return RoleViewer
	case *pb.Request_GetLock, *pb.Request_GetSession, *pb.Request_GetWaitChain,
		*pb.Request_ListLocks, *pb.Request_ListSessions, *pb.Request_ListEvents:
		return RoleViewer
	case *pb.Request_OpenSession, *pb.Request_KeepAlive, *pb.Request_CloseSession,
		*pb.Request_Acquire, *pb.Request_CancelAcquire, *pb.Request_Renew, *pb.Request_Release,
		*pb.Request_Write, *pb.Request_Delete, *pb.Request_Read:
		return RoleUser
	}
	return RoleAdmin
}

// An identity is a user together with the route by which the request arrived.
type identity struct {
	User
	// forwarded is set if another member has authorized and forwarded the request. It is never
	// forwarded again, so members that disagree about the leader cannot form a loop.
	forwarded bool
}

type authenticator func(*http.Request) (identity, *pb.Error)

// authenticate is the authenticator of the public port.
func (s *Server) authenticate(r *http.Request) (identity, *pb.Error) {
	if s.config.Authenticate == nil {
		return identity{User: User{Role: RoleAdmin}}, checkHost(r.Host)
	}
	applyLoginCookie(r)
	user, err := s.config.Authenticate(r)
	if err != nil {
		return identity{}, pb.Errorf(pb.Reason_REASON_UNAUTHENTICATED, "%v", err)
	}
	return identity{User: user}, nil
}

// checkHost prevents DNS rebinding, by which a web page could reach a server on loopback.
func checkHost(host string) *pb.Error {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	if host == "localhost" || net.ParseIP(strings.Trim(host, "[]")) != nil {
		return nil
	}
	return pb.Errorf(pb.Reason_REASON_PERMISSION_DENIED,
		"host %q is not allowed without authentication: use localhost or an IP address", host)
}

// sameOrigin prevents cross-site request forgery.
func sameOrigin(next http.Handler) http.Handler {
	protection := http.NewCrossOriginProtection()
	protection.SetDenyHandler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		writeError(w, r, pb.Errorf(pb.Reason_REASON_PERMISSION_DENIED, "cross-origin requests are not allowed"))
	}))
	return protection.Handler(next)
}

// An exchange is an authenticated HTTP request. It is valid until the handler returns.
type exchange struct {
	identity
	request      *http.Request
	response     *http.ResponseController
	authenticate authenticator
}

type exchangeKey struct{}

// exchangeOf returns the exchange in the context of an RPC handler.
func exchangeOf(ctx context.Context) *exchange { return ctx.Value(exchangeKey{}).(*exchange) }

// authenticated rejects unauthenticated requests and adds an exchange to the context of the rest.
func authenticated(authenticate authenticator, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id, err := authenticate(r)
		if err != nil {
			writeError(w, r, err)
			return
		}
		x := &exchange{id, r, http.NewResponseController(w), authenticate}
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), exchangeKey{}, x)))
	})
}

// extend prepares a long-lived stream for its next message. It checks that the user still has the
// given role, and restarts the write timeout.
func (x *exchange) extend(role Role) *pb.Error {
	_ = x.response.SetWriteDeadline(time.Now().Add(writeTimeout))
	id, err := x.authenticate(x.request)
	if err != nil {
		return err
	}
	return id.require(role)
}
