package serve

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/pflag"
)

const day = 24 * time.Hour

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A testCertificate is valid for localhost, and can sign others.
type testCertificate struct {
	*x509.Certificate
	key ed25519.PrivateKey
}

// newTestCertificate returns a certificate that is self-signed if parent is nil.
func newTestCertificate(t *testing.T, name string, validity time.Duration, parent *testCertificate) *testCertificate {
	public, key, err := ed25519.GenerateKey(rand.Reader)
	must(t, err)
	c := &testCertificate{
		key: key,
		Certificate: &x509.Certificate{
			Subject:               pkix.Name{CommonName: name},
			DNSNames:              []string{"localhost"},
			NotAfter:              time.Now().Add(validity),
			IsCA:                  true,
			BasicConstraintsValid: true,
		},
	}
	if parent == nil {
		parent = c
	}
	der, err := x509.CreateCertificate(rand.Reader, c.Certificate, parent.Certificate, public, parent.key)
	must(t, err)
	c.Certificate, err = x509.ParseCertificate(der)
	must(t, err)
	return c
}

// writeBundle writes the certificates to base.pem, and the key of the first to base.key.
func writeBundle(t *testing.T, base string, certificates ...*testCertificate) {
	var bundle []byte
	for _, c := range certificates {
		bundle = slices.Concat(bundle, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw}))
	}
	must(t, os.WriteFile(base+".pem", bundle, 0o600))
	key, err := x509.MarshalPKCS8PrivateKey(certificates[0].key)
	must(t, err)
	keyPEM := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})
	must(t, os.WriteFile(base+".key", keyPEM, 0o600))
}

// loadTLSFiles loads the files of member a from the working directory, as serve does.
func loadTLSFiles(t *testing.T) (*reloader, error) {
	var s serveFlags
	f := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	s.addFlags(f)
	args := strings.Fields("--join localhost:1 --tls-cert a.pem --tls-key a.key --client-ca clients.pem " +
		"--cluster-ca cluster.pem --cluster-cert a.pem --cluster-key a.key")
	must(t, f.Parse(args))
	files := new(reloader)
	if _, err := s.journalConfig(files); err != nil {
		return nil, err
	}
	_, err := s.tlsConfig(files)
	return files, err
}

func TestClientCAMustNotOverlapClusterCA(t *testing.T) {
	t.Chdir(t.TempDir())
	root := newTestCertificate(t, "root", day, nil)
	cluster := newTestCertificate(t, "cluster", day, root)
	sibling := newTestCertificate(t, "sibling", day, root)
	writeBundle(t, "cluster", cluster)
	writeBundle(t, "a", newTestCertificate(t, "a", day, cluster))
	for _, overlapping := range []*testCertificate{cluster, root, newTestCertificate(t, "child", day, cluster)} {
		writeBundle(t, "clients", sibling, overlapping)
		_, err := loadTLSFiles(t)
		if !strings.Contains(fmt.Sprint(err), "overlaps") {
			t.Errorf("with %s: got %v", overlapping.Subject, err)
		}
	}
	writeBundle(t, "clients", sibling)
	_, err := loadTLSFiles(t)
	must(t, err)
}

func TestOwnCertificateMustNameTheMember(t *testing.T) {
	t.Chdir(t.TempDir())
	cluster := newTestCertificate(t, "cluster", day, nil)
	writeBundle(t, "cluster", cluster)
	writeBundle(t, "a", newTestCertificate(t, "b", day, cluster))
	_, err := loadTLSFiles(t)
	if !strings.Contains(fmt.Sprint(err), `its common name is "b", but --id is "a"`) {
		t.Errorf("got %v", err)
	}
}

func TestReloadMetrics(t *testing.T) {
	t.Chdir(t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		cluster := newTestCertificate(t, "cluster", 100*day, nil)
		clients := newTestCertificate(t, "clients", 200*day, nil)
		writeBundle(t, "cluster", cluster)
		writeBundle(t, "clients", clients)
		writeBundle(t, "a", newTestCertificate(t, "a", day, cluster))
		files, err := loadTLSFiles(t)
		must(t, err)
		meters, handler, err := newMetrics()
		must(t, err)
		meter := meters.Meter("test")
		must(t, files.exportMetrics(meter))
		go files.run(t.Context(), nil, slog.New(slog.DiscardHandler))

		expect := func(series string, want int64) {
			t.Helper()
			synctest.Sleep(5 * reloadInterval / 2)
			response := httptest.NewRecorder()
			handler.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/metrics", nil))
			line := regexp.MustCompile(regexp.QuoteMeta(series) + `.* (\S+)\n`)
			match := line.FindStringSubmatch(response.Body.String())
			if match == nil {
				t.Fatalf("no %s in:\n%s", series, response.Body)
			}
			got, err := strconv.ParseFloat(match[1], 64)
			if err != nil || int64(got) != want {
				t.Errorf("%s is %s, want %d", series, match[1], want)
			}
		}
		const (
			clientsFailed = `lkactor_reload_failed{files="--client-ca`
			clusterFailed = `lkactor_reload_failed{files="--cluster-ca`
			expiry        = `lkactor_certificate_expiry_timestamp_seconds{file=`
		)
		expect(clientsFailed, 0)

		// The metric describes the certificates in use, not those in a rejected file.
		writeBundle(t, "clients", clients, cluster)
		expect(clientsFailed, 1)
		expect(expiry+`"clients.pem"`, clients.NotAfter.Unix())
		writeBundle(t, "clients", clients)
		expect(clientsFailed, 0)

		writeBundle(t, "cluster", cluster, clients)
		expect(clusterFailed, 1)
		must(t, os.Remove("cluster.pem"))
		expect(clusterFailed, 1)
		old := newTestCertificate(t, "old", 2*day, nil)
		writeBundle(t, "cluster", cluster, old)
		expect(clusterFailed, 0)
		expect(expiry+`"cluster.pem"`, old.NotAfter.Unix())

		renewed := newTestCertificate(t, "a", 50*day, cluster)
		writeBundle(t, "a", renewed)
		expect(expiry+`"a.pem"`, renewed.NotAfter.Unix())
	})
}
