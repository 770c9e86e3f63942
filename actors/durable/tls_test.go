package durable

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"math/big"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/raft"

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
	c.SerialNumber = big.NewInt(1)
	c.NotAfter = time.Now().Add(time.Hour)
	parent := a.cert
	signer := a.key
	if parent == nil {
		parent = c
		signer = key
	}
	der, err := x509.CreateCertificate(rand.Reader, c, parent, &key.PublicKey, signer)
	if err != nil {
		a.t.Fatal(err)
	}
	c, err = x509.ParseCertificate(der)
	if err != nil {
		a.t.Fatal(err)
	}
	return c, key
}

// config returns the TLS configuration for a new member.
func (a *authority) config(name string) *tls.Config {
	cert, key := a.sign(&x509.Certificate{
		Subject:     pkix.Name{CommonName: name},
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	})
	roots := x509.NewCertPool()
	roots.AddCert(a.cert)
	return &tls.Config{
		RootCAs:      roots,
		Certificates: []tls.Certificate{{Certificate: [][]byte{cert.Raw}, PrivateKey: key}},
	}
}

func TestMutualTLS(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t)
	c := newStoppedCluster(t)
	addresses := freeAddresses(t, "a", "b", "c")
	for name := range addresses {
		own := ca.config(name)
		config := &Cluster{Members: addresses, TLS: func() *tls.Config { return own }, Timeout: c.timeout}
		c.members[name] = start(t, tempDir(t), Options{Member: name, Cluster: config})
	}
	doNothing := func(context.Context, *client.Lease) error { return nil }
	must(t, c.client().WithLock(t.Context(), "L", doNothing))

	b := c.members["b"].identity()
	probe := func(from memberIdentity, certificates []tls.Certificate) error {
		config := &tls.Config{RootCAs: ca.config("").RootCAs, Certificates: certificates}
		conn, err := tls.Dial("tcp", addresses["a"], config)
		if err != nil {
			return err
		}
		defer conn.Close()
		_, err = handshake(conn, &handshakeRequest{Format: formatVersion, From: from, Purpose: purposeStatus})
		return err
	}
	err := probe(b, ca.config("b").Certificates)
	must(t, err)
	err = probe(b, ca.config("c").Certificates)
	wantError(t, err, `member "b" presented a certificate with the common name "c"`)
	err = probe(memberIdentity{Name: "c", ID: b.ID}, ca.config("c").Certificates)
	wantError(t, err, `member "b" presented`)
	err = probe(memberIdentity{}, ca.config("").Certificates)
	wantError(t, err, `member "" presented`)
	if probe(b, newAuthority(t).config("b").Certificates) == nil {
		t.Error("a certificate from another CA was accepted")
	}
	if probe(b, nil) == nil {
		t.Error("a connection without a certificate was accepted")
	}
}

func TestDialedMemberMustMatchItsCertificate(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t)
	own := ca.config("a")
	ownTLS := func() *tls.Config { return own }
	config := &Cluster{Members: freeAddresses(t, "a"), Join: true, TLS: ownTLS}
	a := start(t, tempDir(t), Options{Member: "a", Cluster: config})

	// The impostor has the certificate of c, and answers with any identity.
	impostor, err := tls.Listen("tcp", "127.0.0.1:0", ca.config("c"))
	must(t, err)
	defer impostor.Close()
	probe := func(dialed raft.ServerID, claimed memberIdentity) error {
		go func() {
			conn, err := impostor.Accept()
			if err != nil {
				return
			}
			defer conn.Close()
			_ = readJSONLine(conn, new(handshakeRequest))
			_ = json.NewEncoder(conn).Encode(handshakeResponse{Format: formatVersion, Member: claimed})
		}()
		_, err := a.probe(raftAddress(dialed, impostor.Addr().String()), time.Minute)
		return err
	}
	b := *newIdentity("b")
	c := *newIdentity("c")
	must(t, probe(c.ID, c))
	wantError(t, probe("", b), `member "b" presented`)
	wantError(t, probe(b.ID, c), `member "b" presented`)
}

func TestTLSNeverTrustsTheSystemRoots(t *testing.T) {
	t.Parallel()
	config := func() *tls.Config { return new(tls.Config) }
	cluster := &Cluster{Members: map[string]string{"a": "127.0.0.1:1"}, TLS: config}
	_, err := Open(t.TempDir(), Options{Cluster: cluster})
	wantError(t, err, "RootCAs must be set")
}
