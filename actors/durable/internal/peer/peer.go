// Package peer connects the members of a cluster, with HTTP/2 and optionally mutual TLS.
//
// A [Server] answers the other members' requests, and a [Dialer] opens connections to them. Every
// request names the format, the cluster, the sender and the addressee in its headers, so a member
// never talks to an incompatible program, another cluster or a member that has lost its disk.
// [Links] keeps one connection to each member, for Raft's messages and for forwarded calls.
package peer

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/google/uuid"

	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
)

// The headers of a request. FormatHeader is also in every response. It must keep its name, and a
// refusal must remain plain text, so that any two versions can report a mismatch.
const (
	FormatHeader  = "Lkactor-Format"
	clusterHeader = "Lkactor-Cluster"
	fromHeader    = "Lkactor-From" // the sender's ID
	nameHeader    = "Lkactor-From-Name"
	addressHeader = "Lkactor-From-Address"
	toHeader      = "Lkactor-To" // the addressee's ID, or 0 for any member
)

// maxFrameBytes limits an HTTP/2 frame, so that a large body cannot delay a heartbeat for long.
const maxFrameBytes = 16 << 10

// Config describes this member to its peers.
type Config struct {
	Self member.Member
	// Cluster returns the ID of this member's cluster, or uuid.Nil until it has started Raft.
	Cluster func() uuid.UUID
	// Members returns the current table.
	Members func() *member.Table
	// TLS returns the configuration for a new connection. If it is nil, there is no authentication.
	TLS func() *tls.Config
	// AllAccounts admits every local account if TLS is nil, instead of only this one and root.
	AllAccounts bool
	Network     Network
	// Timeout is the election timeout, from which the other timeouts are derived.
	Timeout time.Duration
	// Logger must throttle repeated warnings.
	Logger *slog.Logger
}

// A Network opens connections. Tests substitute one that they can partition.
type Network interface {
	Listen(address string) (net.Listener, error)
	LookupHost(ctx context.Context, host string) ([]string, error)
	// Dial connects to a port of an address from LookupHost.
	Dial(ctx context.Context, address string) (net.Conn, error)
}

// TCP is the real network.
type TCP struct{}

// Listen implements [Network].
func (TCP) Listen(address string) (net.Listener, error) { return net.Listen("tcp", address) }

// LookupHost implements [Network].
func (TCP) LookupHost(ctx context.Context, host string) ([]string, error) {
	return net.DefaultResolver.LookupHost(ctx, host)
}

// Dial implements [Network].
func (TCP) Dial(ctx context.Context, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

// A Sender is the member from which a request comes.
type Sender struct {
	member.Member
	// Cluster is uuid.Nil if the sender has not started Raft.
	Cluster uuid.UUID
}

// checkNotRemoved returns an error if the sender has been removed. A certificate proves only a
// name, so a removed name is refused whatever ID it claims. The leader adds no member under such a
// name, so even a table that lags is right about that.
func (from Sender) checkNotRemoved(table *member.Table) error {
	if table.IsRemoved(from.ID) || table.IsRemovedName(from.Name) {
		return fmt.Errorf("member %q has been removed from the cluster; stop it, or add its server again "+
			"under a new name and on a new directory", from.Name)
	}
	return nil
}

// setSender adds the headers that describe the sender and the addressee of a request.
func setSender(h http.Header, from Sender, to uint64) {
	h.Set(FormatHeader, strconv.Itoa(member.Format))
	h.Set(clusterHeader, from.Cluster.String())
	h.Set(fromHeader, strconv.FormatUint(from.ID, 16))
	h.Set(nameHeader, url.QueryEscape(from.Name))
	h.Set(addressHeader, from.Address)
	h.Set(toHeader, strconv.FormatUint(to, 16))
}

// parseSender is the inverse of setSender. A header that is invalid leaves its field zero, which
// matches no member and no cluster.
func parseSender(h http.Header) (from Sender, to uint64) {
	from.Cluster, _ = uuid.Parse(h.Get(clusterHeader))
	from.ID, _ = strconv.ParseUint(h.Get(fromHeader), 16, 64)
	from.Name, _ = url.QueryUnescape(h.Get(nameHeader))
	from.Address = h.Get(addressHeader)
	to, _ = strconv.ParseUint(h.Get(toHeader), 16, 64)
	return from, to
}

func checkFormat(h http.Header) error {
	version, _ := strconv.Atoi(h.Get(FormatHeader)) // 0 if it is invalid
	return member.CheckFormat(version)
}

// checkCertificate returns an error unless the peer's certificate names a member. The CA proves
// only that a peer is some member, and the address in a certificate proves little more, because
// members can share a host. The TLS handshake must be complete.
func checkCertificate(conn *tls.Conn, name string) error {
	// Both ends require a certificate, so there is one.
	commonName := conn.ConnectionState().PeerCertificates[0].Subject.CommonName
	if name == "" || name != commonName {
		return fmt.Errorf("member %.128q presented a certificate with the common name %.128q; "+
			"check its name and address, and give each member a certificate whose common name is the member's name",
			name, commonName)
	}
	return nil
}

// protocols returns HTTP/2 without TLS. This package adds TLS itself, so that it needs no ALPN and
// can check the certificate before anything is sent.
func protocols() *http.Protocols {
	p := new(http.Protocols)
	p.SetUnencryptedHTTP2(true)
	return p
}
