package durable

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/durable/internal/join"
	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/durable/internal/peer"
	"github.com/leasekeeper/lkactor/actors/plumbing/certs"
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
		Certificates: []tls.Certificate{{Certificate: [][]byte{cert.Raw}, PrivateKey: key, Leaf: cert}},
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
		c.members[name] = start(t, tempDir(t), Config{Member: name, Cluster: config})
	}
	doNothing := func(context.Context, *client.Lease) error { return nil }
	must(t, c.client().WithLock(t.Context(), "L", doNothing))

	a := c.members["a"].parts.self
	b := c.members["b"].parts.self
	probe := func(from, to member.Member, certificates []tls.Certificate) error {
		config := &tls.Config{RootCAs: ca.config("").RootCAs, Certificates: certificates}
		dialer := peer.NewDialer(peer.Config{
			Self:    from,
			Cluster: c.members["b"].parts.joiner.Cluster,
			TLS:     func() *tls.Config { return config },
			Network: peer.TCP{},
			Timeout: time.Minute,
		})
		_, err := join.Probe(t.Context(), dialer, to)
		return err
	}
	must(t, probe(b, a, ca.config("b").Certificates))
	err := probe(b, a, ca.config("c").Certificates)
	wantError(t, err, `member "b" presented a certificate with the common name "c"`)
	err = probe(member.Member{Name: "c", ID: b.ID}, a, ca.config("c").Certificates)
	wantError(t, err, `member "c" does not have the ID`)
	err = probe(member.Member{ID: 1}, a, ca.config("").Certificates)
	wantError(t, err, `member "" presented`)
	wantError(t, probe(b, a, newAuthority(t).config("b").Certificates), "TLS settings")
	wantError(t, probe(b, a, nil), "TLS settings")

	// The dialed member must match its certificate too.
	impostor := member.Member{ID: a.ID, Name: a.Name, Address: addresses["c"]}
	err = probe(b, impostor, ca.config("b").Certificates)
	wantError(t, err, `member "a" presented a certificate with the common name "c"`)
}

func TestOpenRefusesAnotherMembersCertificate(t *testing.T) {
	t.Parallel()
	config := newAuthority(t).config("b")
	cluster := &Cluster{Members: map[string]string{"a": "127.0.0.1:1"}, TLS: func() *tls.Config { return config }}
	_, err := Open(t.TempDir(), Config{Cluster: cluster})
	wantError(t, err, `the certificate of member "b", but this is member "a"`)
}

func TestTLSNeverTrustsTheSystemRoots(t *testing.T) {
	t.Parallel()
	config := func() *tls.Config { return new(tls.Config) }
	cluster := &Cluster{Members: map[string]string{"a": "127.0.0.1:1"}, TLS: config}
	_, err := Open(t.TempDir(), Config{Cluster: cluster})
	wantError(t, err, "RootCAs must be set")
}

func TestMemberCertificateMustWorkInBothDirections(t *testing.T) {
	t.Parallel()
	encode := func(kind string, der []byte) []byte { return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}) }
	root := newAuthority(t)
	intermediate := &authority{t: t}
	intermediate.cert, intermediate.key = root.sign(&x509.Certificate{
		Subject:               pkix.Name{CommonName: "intermediate"},
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign,
	})
	both := []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	for _, test := range []struct {
		usages []x509.ExtKeyUsage
		host   string
		valid  bool
	}{
		{both, "a.example", true},
		{both, "", true},
		{both, "b.example", false},
		{both[:1], "", false},
		{both[1:], "", false},
	} {
		cert, key := intermediate.sign(&x509.Certificate{DNSNames: []string{"a.example"}, ExtKeyUsage: test.usages})
		der, err := x509.MarshalECPrivateKey(key)
		must(t, err)
		_, err = certs.ParseMember(
			certs.File{Data: encode("CERTIFICATE", root.cert.Raw)},
			certs.File{Data: append(encode("CERTIFICATE", cert.Raw), encode("CERTIFICATE", intermediate.cert.Raw)...)},
			certs.File{Data: encode("EC PRIVATE KEY", der)},
			test.host)
		if (err == nil) != test.valid {
			t.Errorf("%+v: got %v", test, err)
		}
	}

	ca := encode("CERTIFICATE", root.cert.Raw)
	_, err := certs.ParsePool(append(ca, ca[:len(ca)/2]...))
	wantError(t, err, "truncated")
}
