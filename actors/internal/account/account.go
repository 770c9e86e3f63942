// Package account restricts a port without authentication to this process's account and root, who
// can read the process's files and memory anyway.
package account

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
)

// ErrDenied means that a connection is not from this process's account or root. Any other error
// from [Filter.Check] is temporary.
var ErrDenied = errors.New("admits only its own account and root")

var (
	// errNoOwner means that the kernel has no open socket with the requested addresses.
	errNoOwner = errors.New("the kernel knows no owner of the socket")
	// errExhausted means that the lookup lacked memory or a file descriptor.
	errExhausted = errors.New("cannot look up the connection's account")
)

// A Filter checks the connections of one listener. The zero value admits all of them.
type Filter struct{ enabled bool }

// NewFilter returns the filter for l. If the system cannot name the owner of l, it cannot name the
// owners of the connections either. NewFilter then logs a warning, and the filter admits everyone.
func NewFilter(l net.Listener, logger *slog.Logger) Filter {
	switch l.Addr().(type) {
	case *net.TCPAddr, *net.UnixAddr:
	default:
		return Filter{} // not a socket, so the kernel has no part in its connections
	}

	if err := probe(l.Addr()); err != nil && !errors.Is(err, errExhausted) {
		logger.Warn("this system cannot tell accounts apart, so every local account has full access",
			"address", l.Addr().String(), "error", err)
		return Filter{}
	}
	if sharesIDWithUnmapped() {
		logger.Warn("accounts outside this user namespace look like the server's own, so they have full access",
			"address", l.Addr().String(), "uid", os.Geteuid())
	}
	return Filter{enabled: true}
}

// Check returns an error unless c may be served. Call it immediately after Accept, because a
// connection has no owner once the client has closed it. Its cost does not depend on the number of
// connections.
func (f Filter) Check(c net.Conn) error {
	if !f.enabled {
		return nil
	}
	uid, err := peerOwner(c)
	switch {
	case errors.Is(err, errExhausted):
		return err
	case err != nil:
		return fmt.Errorf("%w, and cannot identify this client's account", ErrDenied)
	case uid != 0 && uid != os.Geteuid():
		return fmt.Errorf("%w, not user ID %d", ErrDenied, uid)
	}
	return nil
}
