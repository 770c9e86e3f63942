package serve

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"time"

	"github.com/leasekeeper/lkactor/actors/plumbing/certs"
)

// tlsConfig returns the configuration of the clients' port, or nil for plaintext.
func (s *serveFlags) tlsConfig(files *reloader) (*tls.Config, error) {
	if s.tlsCert == "" {
		return nil, nil
	}
	started := false
	pair, err := watchFiles(files, "--tls-cert and --tls-key", func(contents [][]byte) (*tls.Certificate, error) {
		isReload := started
		started = true
		pair, err := parseKeyPair(contents[0], contents[1])
		if err != nil {
			return &pair, err
		}
		// Reject a certificate outside its validity period only on a reload. At startup there is no
		// previous certificate to fall back on, so serve it and let clients report the problem.
		if isReload && !isCurrent(pair.Leaf) {
			return &pair, certs.ValidityError(pair.Leaf)
		}
		return &pair, nil
	}, s.tlsCert, s.tlsKey)
	if err != nil {
		return nil, err
	}

	var clientCAs func() *x509.CertPool
	if s.clientCA != "" {
		clientCAs, err = watchFiles(files, "--client-ca", func(contents [][]byte) (*x509.CertPool, error) {
			pool, err := certs.ParsePool(contents[0])
			if err != nil {
				return nil, err
			}
			err = files.authorities.setClient(contents[0])
			return pool, err
		}, s.clientCA)
		if err != nil {
			return nil, err
		}
	}

	return &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		config := &tls.Config{NextProtos: []string{"h2", "http/1.1"}, Certificates: []tls.Certificate{*pair()}}
		if clientCAs != nil {
			config.ClientAuth = tls.VerifyClientCertIfGiven
			config.ClientCAs = clientCAs()
		}
		return config, nil
	}}, nil
}

// parseClusterTLS returns the TLS configuration for the named member at address. It rejects the
// certificate if other members with the same CA bundle would reject it.
func parseClusterTLS(ca, cert, key certs.File, name, address string) (*tls.Config, error) {
	host, _, _ := net.SplitHostPort(address) // checked by durable.Open
	config, err := certs.ParseMember(ca, cert, key, host)
	if err != nil {
		return nil, err
	}
	if commonName := config.Certificates[0].Leaf.Subject.CommonName; commonName != name {
		return nil, fmt.Errorf("other members would reject the certificate: its common name is %q, but --id is %q; "+
			"use this member's own certificate, or issue one with its name as the common name", commonName, name)
	}
	return config, nil
}

// isCurrent reports whether c is within its validity period.
func isCurrent(c *x509.Certificate) bool {
	now := time.Now()
	return !now.Before(c.NotBefore) && !now.After(c.NotAfter)
}

// parseKeyPair is like tls.X509KeyPair, but rejects a truncated chain.
func parseKeyPair(cert, key []byte) (tls.Certificate, error) {
	if _, err := certs.ParsePool(cert); err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}
