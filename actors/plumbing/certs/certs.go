// Package certs is the part of the journal, the client and the lkactor command that names and
// parses their certificate files. The package is plumbing, with no compatibility promise.
package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"time"
)

// The files for mutual TLS that "lkactor cluster init" writes to each member's folder.
const (
	CAFile   = "cluster-ca.pem"
	CertFile = "member.pem"
	KeyFile  = "member.key"
)

// A File is PEM data, and the path by which errors refer to it.
type File struct {
	Path string
	Data []byte
}

// ParseMember returns the TLS configuration of a member. It rejects the certificate if other
// members with the same CA bundle would reject it when they dial host. An empty host is not
// checked, and neither is the common name.
func ParseMember(ca, cert, key File, host string) (*tls.Config, error) {
	roots, err := ParsePool(ca.Data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", ca.Path, err)
	}
	chain, err := ParsePool(cert.Data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", cert.Path, err)
	}
	pair, err := tls.X509KeyPair(cert.Data, key.Data)
	if err != nil {
		return nil, fmt.Errorf("%s is not the key of %s: %w", key.Path, cert.Path, err)
	}

	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		_, err := pair.Leaf.Verify(x509.VerifyOptions{
			DNSName:       host,
			Roots:         roots,
			Intermediates: chain,
			KeyUsages:     []x509.ExtKeyUsage{usage},
		})
		if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired {
			// The original error contains the current time, so a caller that logs each new error
			// would log it on every attempt.
			err = ValidityError(invalid.Cert)
		}
		if err != nil {
			return nil, fmt.Errorf("other members would reject the certificate %s, given the CA in %s: %w",
				cert.Path, ca.Path, err)
		}
	}
	return &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: roots, Certificates: []tls.Certificate{pair}}, nil
}

// ParsePool is like CertPool.AppendCertsFromPEM, but rejects a truncated bundle.
func ParsePool(data []byte) (*x509.CertPool, error) {
	begun := bytes.Count(data, []byte("-----BEGIN"))
	complete := 0
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		complete++
	}
	if complete < begun {
		return nil, errors.New("a PEM block is truncated or corrupt")
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(data) {
		return nil, errors.New("no PEM certificate found")
	}
	return pool, nil
}

// ValidityError returns the error for a certificate that is outside its validity period.
func ValidityError(c *x509.Certificate) error {
	return fmt.Errorf("certificate %q has expired or is not yet valid (%s to %s)",
		c.Subject.CommonName, c.NotBefore.Format(time.RFC3339), c.NotAfter.Format(time.RFC3339))
}
