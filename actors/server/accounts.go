package server

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"

	"github.com/leasekeeper/lkactor/actors/internal/account"
)

type (
	filterKey struct{} // for the listener's account.Filter
	deniedKey struct{} // for the error of a connection that the filter has denied
)

// RestrictAccounts makes srv pass a request to deny instead of its handler, unless the request
// comes from this process's account or root. Where the system cannot tell, srv serves everyone, and
// logs a warning when it starts. RestrictAccounts must be called before srv starts.
//
// Only Linux can tell, and only if the process may use sock_diag(7), so a systemd unit with
// RestrictAddressFamilies must allow AF_NETLINK. A connection whose owner is unknown, as after a
// firewall's redirect, is denied.
//
// Unstable: it is exported for the lkactor command, and any release may change it.
func RestrictAccounts(srv *http.Server, logger *slog.Logger, deny func(http.ResponseWriter, error)) {
	identifyAccounts(srv, logger)
	next := srv.Handler
	srv.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := checkAccount(r); err != nil {
			w.Header().Set("Connection", "close")
			deny(w, err)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// identifyAccounts makes srv look up the account of each connection once, for checkAccount. A nil
// logger means [slog.Default], because an operator must learn that a port is unprotected.
func identifyAccounts(srv *http.Server, logger *slog.Logger) {
	srv.BaseContext = func(l net.Listener) context.Context {
		filter := account.NewFilter(l, cmp.Or(logger, slog.Default()))
		return context.WithValue(context.Background(), filterKey{}, filter)
	}
	next := srv.ConnContext
	srv.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		if next != nil {
			ctx = next(ctx, c)
		}
		filter, _ := ctx.Value(filterKey{}).(account.Filter)
		err := filter.Check(c)
		if err == nil {
			return ctx
		}
		// A client that has already given up has no account to look up, and is not worth a warning.
		if !errors.Is(err, account.ErrDenied) || closedByPeer(socketOf(c)) {
			socketOf(c).Close() // clients retry after this, but not after a denial
		}
		return context.WithValue(ctx, deniedKey{}, err)
	}
}

// checkAccount returns an error if r comes from an account that the server does not admit.
func checkAccount(r *http.Request) error {
	err, _ := r.Context().Value(deniedKey{}).(error)
	return err
}
