//go:build !linux

package server

import "net"

// closedByPeer returns false, because this system cannot tell without reading the connection.
func closedByPeer(net.Conn) bool { return false }
