package admin

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
)

// certificateValidity is the validity period of generated certificates.
const certificateValidity = 10 * 365 * 24 * time.Hour

func newCerts() *cobra.Command {
	var hosts map[string]string
	cmd := &cobra.Command{
		Use:   "certs DIR",
		Short: "Create or renew certificates for the members",
		Long: `Create NAME.pem and NAME.key for each member, signed by the CA in DIR. The CA is
created if there is none. Copy ca.pem and a member's two files to its machine.
Keep ca.key elsewhere: it is needed only to run this command again.

Existing member certificates and keys are replaced. A running member loads its
new files without a restart.`,
		Example: `  lkactor cluster certs certs --cluster a=locks-1:7421,b=locks-2:7421`,
		Args:    cli.ExactArgs(1, "one directory"),
	}
	out := cli.NewReporter(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(hosts) == 0 {
			return cli.Exitf(cli.ExitUsage, "--cluster is required")
		}
		if err := makeCertificates(args[0], hosts); err != nil {
			return &cli.CodeError{Code: cli.ExitConfig, Err: err}
		}
		return out.Print(cli.Fields{"dir": args[0]}, "Wrote certificates to %s. Start each member with\n"+
			"  --cluster-ca ca.pem --cluster-cert NAME.pem --cluster-key NAME.key", args[0])
	}
	cmd.Flags().StringToStringVar(&hosts, "cluster", nil, "`LIST` of members: a=HOST:PORT,b=...")
	return cmd
}

func makeCertificates(dir string, members map[string]string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	ca, err := tls.LoadX509KeyPair(filepath.Join(dir, "ca.pem"), filepath.Join(dir, "ca.key"))
	missing := func(name string) bool {
		_, err := os.Stat(filepath.Join(dir, name))
		return errors.Is(err, fs.ErrNotExist)
	}
	if missing("ca.pem") && missing("ca.key") {
		ca, err = makeCertificate(dir, "ca", nil, &x509.Certificate{
			Subject: pkix.Name{CommonName: "lkactor cluster"},
			IsCA:    true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
		})
	}
	if err != nil {
		return fmt.Errorf("the CA in %s: %w", dir, err)
	}
	for name, address := range members {
		if strings.EqualFold(name, "ca") || name != filepath.Base(name) {
			return fmt.Errorf("cannot create files for a member named %q; choose another name", name)
		}
		host, _, err := net.SplitHostPort(address)
		if err != nil {
			return fmt.Errorf("the address of %q: %w", name, err)
		}
		c := &x509.Certificate{
			Subject: pkix.Name{CommonName: name}, KeyUsage: x509.KeyUsageDigitalSignature,
			ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		}
		if ip := net.ParseIP(host); ip != nil {
			c.IPAddresses = []net.IP{ip}
		} else {
			c.DNSNames = []string{host}
		}
		if _, err := makeCertificate(dir, name, &ca, c); err != nil {
			return err
		}
	}
	return nil
}

// makeCertificate writes name.pem and name.key. If ca is nil, the certificate is self-signed.
func makeCertificate(dir, name string, ca *tls.Certificate, c *x509.Certificate) (tls.Certificate, error) {
	fail := func(err error) (tls.Certificate, error) { return tls.Certificate{}, err }
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return fail(err)
	}
	c.NotBefore = time.Now().Add(-time.Hour) // allow for clock skew
	c.NotAfter = time.Now().Add(certificateValidity)
	parent, signer := c, crypto.PrivateKey(key)
	if ca != nil {
		parent, signer = ca.Leaf, ca.PrivateKey
	}
	der, err := x509.CreateCertificate(rand.Reader, c, parent, key.Public(), signer)
	if err != nil {
		return fail(err)
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return fail(err)
	}
	for _, file := range []struct {
		extension, kind string
		data            []byte
	}{{".key", "PRIVATE KEY", private}, {".pem", "CERTIFICATE", der}} {
		path := filepath.Join(dir, name+file.extension)
		text := pem.EncodeToMemory(&pem.Block{Type: file.kind, Bytes: file.data})
		if err := os.WriteFile(path+".new", text, 0o600); err != nil {
			return fail(err)
		}
		if err := os.Rename(path+".new", path); err != nil {
			return fail(err)
		}
	}
	return tls.LoadX509KeyPair(filepath.Join(dir, name+".pem"), filepath.Join(dir, name+".key"))
}
