package serve

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"fmt"
)

// authorities holds the CAs in use, and keeps those for clients apart from those for members.
// Otherwise a client's certificate could pass for a member's, which controls every lock. It is used
// at startup and then only by the reloader, so it needs no lock.
type authorities struct {
	client  []*x509.Certificate
	cluster []*x509.Certificate
}

// setClient records the bundle of --client-ca, unless it overlaps that of --cluster-ca.
func (a *authorities) setClient(bundle []byte) error {
	client := certificatesIn(bundle)
	if err := checkSeparate(client, a.cluster); err != nil {
		return err
	}
	a.client = client
	return nil
}

// setCluster records the bundle of --cluster-ca, unless it overlaps that of --client-ca.
func (a *authorities) setCluster(bundle []byte) error {
	cluster := certificatesIn(bundle)
	if err := checkSeparate(a.client, cluster); err != nil {
		return err
	}
	a.cluster = cluster
	return nil
}

// checkSeparate returns an error if a client CA and a cluster CA have the same key, or if one has
// signed the other.
func checkSeparate(client, cluster []*x509.Certificate) error {
	for _, a := range client {
		for _, b := range cluster {
			sameKey := bytes.Equal(a.RawSubjectPublicKeyInfo, b.RawSubjectPublicKeyInfo)
			related := a.CheckSignatureFrom(b) == nil || b.CheckSignatureFrom(a) == nil
			if sameKey || related {
				return fmt.Errorf("%q in --client-ca overlaps %q in --cluster-ca, so one certificate could be both "+
					"a client's and a member's; use a CA that signs only members for --cluster-ca",
					a.Subject, b.Subject)
			}
		}
	}
	return nil
}

// certificatesIn returns the certificates in a PEM file, and ignores everything else.
func certificatesIn(data []byte) (certificates []*x509.Certificate) {
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			continue
		}
		certificates = append(certificates, c)
	}
	return certificates
}
