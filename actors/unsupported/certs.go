package unsupported

import (
	"crypto/tls"
	"crypto/x509"

	"github.com/leasekeeper/lkactor/actors/internal/certs"
)

// The files for mutual TLS that "lkactor cluster init" writes and durable.LoadTLS reads.
const (
	ClusterCAFile  = certs.CAFile
	MemberCertFile = certs.CertFile
	MemberKeyFile  = certs.KeyFile
)

// A PEMFile is a [certs.File].
type PEMFile = certs.File

// ParseMemberTLS calls [certs.ParseMember].
func ParseMemberTLS(ca, cert, key PEMFile, host string) (*tls.Config, error) {
	return certs.ParseMember(ca, cert, key, host)
}

// ParseCertPool calls [certs.ParsePool].
func ParseCertPool(data []byte) (*x509.CertPool, error) { return certs.ParsePool(data) }

// CertValidityError calls [certs.ValidityError].
func CertValidityError(c *x509.Certificate) error { return certs.ValidityError(c) }
