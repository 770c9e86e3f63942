//go:build integration

package browser

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/leasekeeper/lkactor/actors/server"
	"github.com/leasekeeper/lkactor/sequencer/access"
)

// installCertificate creates a self-signed certificate for the common name alice, and adds it to
// the store that Chromium reads from the directory home.
func installCertificate(t *testing.T, home string) tls.Certificate {
	must(t, os.MkdirAll(filepath.Join(home, ".pki/nssdb"), 0o700))
	for _, line := range []string{
		"openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=alice -keyout key.pem -out cert.pem",
		"openssl pkcs12 -export -inkey key.pem -in cert.pem -passout pass:test -out alice.p12",
		"certutil -d sql:.pki/nssdb -N --empty-password",
		"pk12util -d sql:.pki/nssdb -i alice.p12 -W test",
	} {
		args := strings.Fields(line)
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		cmd.Dir = home
		if output, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", line, err, output)
		}
	}
	cert, err := tls.LoadX509KeyPair(filepath.Join(home, "cert.pem"), filepath.Join(home, "key.pem"))
	must(t, err)
	return cert
}

// browserWithCertificate starts a Chromium that sends its certificate to origin without asking, and
// trusts a server with the certificate trusted.
func browserWithCertificate(t *testing.T, home, origin string, trusted *x509.Certificate) context.Context {
	const preferences = `{"profile": {"content_settings": {"exceptions": {"auto_select_certificate":
		{"%s,*": {"setting": {"filters": [{}]}}}}}}}`
	profile := filepath.Join(home, "profile")
	must(t, os.MkdirAll(filepath.Join(profile, "Default"), 0o700))
	must(t, os.WriteFile(filepath.Join(profile, "Default/Preferences"), fmt.Appendf(nil, preferences, origin), 0o600))
	pin := sha256.Sum256(trusted.RawSubjectPublicKeyInfo)
	ctx, stop := newBrowser(
		chromedp.Env("HOME="+home),
		chromedp.UserDataDir(profile),
		chromedp.Flag("ignore-certificate-errors-spki-list", base64.StdEncoding.EncodeToString(pin[:])))
	t.Cleanup(stop)
	must(t, chromedp.Do(ctx))
	return ctx
}

// byCertificate makes the owner of a verified certificate an admin of "team/". As with an auth file,
// the certificate does not count if the request has an Authorization header.
func byCertificate(r *http.Request) (*access.User, error) {
	if r.Header.Get("Authorization") != "" || r.TLS == nil || len(r.TLS.VerifiedChains) == 0 {
		return nil, errors.New("missing client certificate")
	}
	name := r.TLS.VerifiedChains[0][0].Subject.CommonName
	return &access.User{Name: name, Roles: map[string]access.Role{"team/": access.RoleAdmin}, Quota: access.UserQuota()}, nil
}

func TestConsoleSignsInWithAClientCertificate(t *testing.T) {
	t.Parallel()
	home := t.TempDir()
	cert := installCertificate(t, home)
	s := startServer(t, nil, server.Config{Authenticate: byCertificate})
	s.start("holder", "team/L")

	// One certificate serves as the server's, the client's and their authority.
	authorities := x509.NewCertPool()
	authorities.AddCert(cert.Leaf)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	go s.server.Serve(tls.NewListener(l, &tls.Config{
		Certificates: []tls.Certificate{cert},
		ClientAuth:   tls.VerifyClientCertIfGiven,
		ClientCAs:    authorities,
		NextProtos:   []string{"h2", "http/1.1"},
	}))

	origin := "https://" + l.Addr().String()
	p := openTab(browserWithCertificate(t, home, origin, cert.Leaf), t, origin+"/", "#/lock?name=team/L")
	p.awaitText("header .user", "alice")
	p.wantCount("header button", 0) // signing out would have no effect
	p.click("main button", "Revoke")
	p.click("#confirm", "Revoke")
	p.awaitText(recentProblems, "User alice revoked team/L")
	p.visit("#/lock?name=secret")
	p.awaitText("h1", "Permission denied")
}
