package membership

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/leasekeeper/lkactor/actors/plumbing/usertext"
)

// This file creates the CAs and certificates that "lkactor cluster init" and "update" write.

const (
	certificateValidity = 10 * 365 * 24 * time.Hour
	// authorityValidity is longer, because renewing a certificate keeps its CA.
	authorityValidity = 3 * certificateValidity
	// clockTolerance is how long a certificate is valid before it was created.
	clockTolerance = time.Hour
)

// A keyPair is a certificate and its private key, in PEM format.
type keyPair struct{ cert, key []byte }

// An authority is a CA. While it is being replaced, its certificate file holds several CAs.
type authority struct {
	keyPair
	signer tls.Certificate
}

func newAuthority(name string) (*authority, error) {
	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: name},
		NotAfter:              time.Now().Add(authorityValidity),
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign,
	}
	pair, err := createCertificate(template, nil)
	if err != nil {
		return nil, err
	}
	signer, err := tls.X509KeyPair(pair.cert, pair.key)
	return &authority{keyPair: pair, signer: signer}, err
}

// readAuthority reads base.pem and base.key.
func readAuthority(base string) (*authority, error) {
	bundle, err := usertext.ReadFile(base + ".pem")
	if err != nil {
		return nil, err
	}
	key, err := usertext.ReadFile(base + ".key")
	if err != nil {
		return nil, err
	}
	for block, rest := pem.Decode(bundle); block != nil; block, rest = pem.Decode(rest) {
		signer, err := tls.X509KeyPair(pem.EncodeToMemory(block), key)
		if err == nil {
			return &authority{cert: bundle, key: key, signer: signer}, nil
		}
	}
	return nil, fmt.Errorf("%s.key is not the key of a certificate in %[1]s.pem; restore both from a copy", base)
}

// issue returns a new certificate with the given common name.
func (a *authority) issue(name string, hosts []string, usages ...x509.ExtKeyUsage) (keyPair, error) {
	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: name},
		NotAfter:    time.Now().Add(certificateValidity),
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: usages,
	}
	sorted := slices.Sorted(slices.Values(hosts))
	for _, host := range slices.Compact(sorted) {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	return createCertificate(template, &a.signer)
}

// createCertificate creates a key and its certificate, which is self-signed if ca is nil.
func createCertificate(template *x509.Certificate, ca *tls.Certificate) (keyPair, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return keyPair{}, err
	}

	template.NotBefore = time.Now().Add(-clockTolerance)
	parent := template
	var signer crypto.PrivateKey = key
	if ca != nil {
		parent = ca.Leaf
		signer = ca.PrivateKey
	}
	cert, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), signer)
	if err != nil {
		return keyPair{}, err
	}

	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return keyPair{}, err
	}
	return keyPair{
		cert: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}),
		key:  pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}),
	}, nil
}
