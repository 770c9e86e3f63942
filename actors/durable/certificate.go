package durable

import (
	"crypto/tls"
	"fmt"
	"net"

	"github.com/hashicorp/raft"
)

// The CA proves only that a peer is some member, and the address in a certificate proves little
// more, because members can share a host. The common name says which member the peer is.

// checkCertificate returns an error unless the certificate of the peer on conn names the member
// that the peer claims to be. If dialed is not empty, the certificate must name that member too.
// The TLS handshake must be complete. A connection without TLS always passes.
func checkCertificate(conn net.Conn, claimed memberIdentity, dialed raft.ServerID) error {
	if inbound, ok := conn.(*inboundConn); ok {
		conn = inbound.Conn
	}
	secure, ok := conn.(*tls.Conn)
	if !ok {
		return nil
	}

	// Both ends require a certificate, so there is one.
	commonName := secure.ConnectionState().PeerCertificates[0].Subject.CommonName
	names := []string{claimed.Name, memberName(claimed.ID)}
	if dialed != "" {
		names = append(names, memberName(dialed))
	}
	for _, name := range names {
		if name == "" || name != commonName {
			return fmt.Errorf("member %.128q presented a certificate with the common name %.128q; "+
				"give each member a certificate whose common name is the member's name", name, commonName)
		}
	}
	return nil
}
