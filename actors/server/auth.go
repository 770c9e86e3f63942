package server

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file decides who has sent a request. A server without authentication treats every request as
// an admin's, so it must refuse those from other machines, other accounts, proxies and web pages.

// localUser is the user of every request to a server without authentication.
var localUser = access.Local()

// authenticate returns the user of a request.
func (s *Server) authenticate(r *http.Request) (*access.User, *pb.Error) {
	if s.config.Authenticate == nil {
		err := checkLocal(r)
		if err != nil { // a client such as Prometheus shows only the status code
			s.warnings.Warn("request denied", "address", r.RemoteAddr, "error", err.Message)
		}
		return localUser, err
	}

	user, err := s.config.Authenticate(r)
	if user == nil && err == nil {
		err = errors.New("unknown user")
	}
	if err != nil {
		s.warnings.Warn("login failed", "address", r.RemoteAddr, "error", err.Error())
		return nil, pb.Errorf(pb.Reason_REASON_UNAUTHENTICATED, "%v", err)
	}
	return user, nil
}

// checkLocal returns an error unless r comes from an admitted account on this machine. It also checks
// the Host header, because a web page could otherwise reach a server on loopback by DNS rebinding.
func checkLocal(r *http.Request) *pb.Error {
	if peer, err := netip.ParseAddrPort(r.RemoteAddr); err == nil && !peer.Addr().IsLoopback() {
		return pb.Errorf(pb.Reason_REASON_PERMISSION_DENIED, "a server without authentication serves only loopback")
	}
	if err := checkAccount(r); err != nil {
		return pb.Errorf(pb.Reason_REASON_PERMISSION_DENIED, "this server %v; start it with --auth-file, or with "+
			"--all-accounts to admit every local account (embedded: Config.Authenticate or Config.AllAccounts)", err)
	}
	for _, header := range []string{"Forwarded", "X-Forwarded-For", "X-Real-Ip"} {
		if len(r.Header[header]) > 0 {
			return pb.Errorf(pb.Reason_REASON_PERMISSION_DENIED,
				"the request has a %s header, and a server behind a proxy requires authentication", header)
		}
	}

	host := r.Host
	name, _, err := net.SplitHostPort(host)
	if err == nil {
		host = name
	}
	ip := net.ParseIP(strings.Trim(host, "[]")) // an IPv6 address without a port still has brackets
	if host == "localhost" || ip != nil {
		return nil
	}
	return pb.Errorf(pb.Reason_REASON_PERMISSION_DENIED,
		"host %q is not allowed without authentication: use localhost or an IP address", host)
}

// sameOrigin prevents cross-site request forgery.
//
// If a browser sends no Sec-Fetch-Site header, the check compares Origin with Host, which a proxy
// may have rewritten. A server with authentication skips that comparison. It is still safe, because
// the content type of every RPC requires a CORS preflight, which the server never approves.
func (s *Server) sameOrigin(next http.Handler) http.Handler {
	protection := http.NewCrossOriginProtection()
	protection.SetDenyHandler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.rejectAnonymous(w, r, pb.Errorf(pb.Reason_REASON_PERMISSION_DENIED, "cross-origin requests are not allowed"))
	}))
	protected := protection.Handler(next)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s.config.Authenticate != nil && r.Header.Get("Sec-Fetch-Site") == "" {
			next.ServeHTTP(w, r)
		} else {
			protected.ServeHTTP(w, r)
		}
	})
}

// rejectAnonymous fails an unauthenticated request. It closes an HTTP/1.1 connection, so that
// net/http sends the response without waiting for the request body. It leaves an HTTP/2 connection
// open, because closing it would make curl discard the response.
func (s *Server) rejectAnonymous(w http.ResponseWriter, r *http.Request, err *pb.Error) {
	if r.ProtoMajor == 1 {
		w.Header().Set("Connection", "close")
	}
	s.conns.serveAnonymous(w, r, func() { writeError(w, r, err) })
}

// routes returns the server's handler. Requests that match a pattern in open need no
// authentication. All others are authenticated and passed to protected.
func (s *Server) routes(open, protected *http.ServeMux) http.Handler {
	authenticated := s.authenticated(protected)
	return s.sameOrigin(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == pb.WebSocketPath {
			s.serveWebSocket(w, r)
			return
		}
		if !strings.HasPrefix(r.URL.Path, "/lkactor.") { // skip the lookup for RPCs
			if h, pattern := open.Handler(r); pattern != "" {
				s.conns.serveAnonymous(w, r, func() { h.ServeHTTP(w, r) })
				return
			}
		}
		authenticated.ServeHTTP(w, r)
	}))
}

func getUser(ctx context.Context, _ *pb.GetUserRequest) (proto.Message, error) {
	x := exchangeOf(ctx)
	resp := &pb.GetUserResponse{
		Name:   x.User.Name,
		Roles:  make(map[string]string),
		MaxTtl: durationpb.New(x.quota.MaxTTL),
	}
	for prefix, role := range x.User.Roles {
		if role != access.RoleNone {
			resp.Roles[prefix] = role.String()
		}
	}
	return resp, nil
}

// requireRole admits only the users who have a role on the whole cluster.
func requireRole(role access.Role, next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if err := access.Require(exchangeOf(r.Context()).User, role, ""); err != nil {
			writeError(w, r, err)
			return
		}
		next.ServeHTTP(w, r)
	}
}
