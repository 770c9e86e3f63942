package durable

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"math/big"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
)

// An authority issues certificates for the loopback address.
type authority struct {
	t    *testing.T
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

func newAuthority(t *testing.T) *authority {
	a := &authority{t: t}
	a.cert, a.key = a.sign(&x509.Certificate{IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign})
	return a
}

func (a *authority) sign(c *x509.Certificate) (*x509.Certificate, *ecdsa.PrivateKey) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		a.t.Fatal(err)
	}
	c.SerialNumber, c.NotAfter = big.NewInt(1), time.Now().Add(time.Hour)
	parent, signer := a.cert, a.key
	if parent == nil {
		parent, signer = c, key
	}
	der, err := x509.CreateCertificate(rand.Reader, c, parent, &key.PublicKey, signer)
	if err == nil {
		c, err = x509.ParseCertificate(der)
	}
	if err != nil {
		a.t.Fatal(err)
	}
	return c, key
}

// config returns the TLS configuration for a new member.
func (a *authority) config() *tls.Config {
	cert, key := a.sign(&x509.Certificate{
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	})
	roots := x509.NewCertPool()
	roots.AddCert(a.cert)
	return &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{{Certificate: [][]byte{cert.Raw}, PrivateKey: key}}}
}

func TestMutualTLS(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t)
	c := newStoppedCluster(t)
	addresses := freeAddresses(t, "a", "b", "c")
	for name := range addresses {
		config := &Cluster{Members: addresses, TLS: sync.OnceValue(ca.config), Timeout: c.timeout}
		c.members[name] = start(t, tempDir(t), Options{Member: name, Cluster: config})
	}
	must(t, c.client().WithLock(t.Context(), "L", func(context.Context, *client.Lease) error { return nil }))

	probe := func(certificates []tls.Certificate) error {
		conn, err := tls.Dial("tcp", addresses["a"], &tls.Config{RootCAs: ca.config().RootCAs, Certificates: certificates})
		if err != nil {
			return err
		}
		defer conn.Close()
		_, err = handshake(conn, &handshakeRequest{Format: formatVersion, Purpose: purposeStatus})
		return err
	}
	must(t, probe(ca.config().Certificates))
	if probe(newAuthority(t).config().Certificates) == nil {
		t.Error("a certificate from another CA was accepted")
	}
	if probe(nil) == nil {
		t.Error("a connection without a certificate was accepted")
	}
}

func TestTLSNeverTrustsTheSystemRoots(t *testing.T) {
	t.Parallel()
	config := func() *tls.Config { return new(tls.Config) }
	_, err := Open(t.TempDir(), Options{Cluster: &Cluster{Members: map[string]string{"a": "127.0.0.1:1"}, TLS: config}})
	wantError(t, err, "RootCAs must be set")
}
