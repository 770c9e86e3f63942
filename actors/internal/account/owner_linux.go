package account

import (
	"errors"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// probe returns an error if the kernel cannot name the owners of a listener's connections.
func probe(listener net.Addr) error {
	address, isTCP := listener.(*net.TCPAddr)
	if !isTCP {
		return nil // Unix sockets always have SO_PEERCRED
	}
	_, err := tcpOwner(address, new(net.TCPAddr))
	return err
}

// peerOwner returns the account that owns the other end of c.
func peerOwner(c net.Conn) (uid int, err error) {
	server, isTCP := c.LocalAddr().(*net.TCPAddr)
	if !isTCP {
		return unixPeerOwner(c)
	}
	client, isTCP := c.RemoteAddr().(*net.TCPAddr)
	if !isTCP {
		return 0, errNoOwner
	}
	uid, err = tcpOwner(client, server)
	if err != nil {
		return 0, err
	}

	// After a reset, c can still hold a request while another account's socket has its addresses.
	err = control(c, func(fd int) error {
		_, err := unix.Getpeername(fd)
		return err
	})
	if errors.Is(err, unix.ENOTCONN) {
		return 0, errNoOwner
	}
	return uid, nil
}

func unixPeerOwner(c net.Conn) (uid int, err error) {
	var peer *unix.Ucred
	err = control(c, func(fd int) (err error) {
		peer, err = unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED)
		return err
	})
	if err != nil {
		return 0, err
	}
	return int(peer.Uid), nil
}

// control calls f with the file descriptor of c. It fails if a wrapper hides the descriptor.
func control(c net.Conn, f func(fd int) error) error {
	if secure, ok := c.(interface{ NetConn() net.Conn }); ok {
		return control(secure.NetConn(), f)
	}
	socket, ok := c.(syscall.Conn)
	if !ok {
		return errors.ErrUnsupported
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}
	var result error
	if err := raw.Control(func(fd uintptr) { result = f(int(fd)) }); err != nil {
		return err
	}
	return result
}

// sharesIDWithUnmapped reports whether the kernel gives other accounts this process's user ID. It
// reports every account that the user namespace does not map as the overflow ID, usually nobody's.
func sharesIDWithUnmapped() bool {
	mapping, err := os.ReadFile("/proc/self/uid_map")
	if err != nil || slices.Equal(strings.Fields(string(mapping)), []string{"0", "0", "4294967295"}) {
		return false
	}
	overflow, err := os.ReadFile("/proc/sys/kernel/overflowuid")
	if err != nil {
		overflow = []byte("65534")
	}
	return strings.TrimSpace(string(overflow)) == strconv.Itoa(os.Geteuid())
}
