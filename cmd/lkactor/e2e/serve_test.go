//go:build linux && integration

package e2e

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"net"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestJobsSurviveRestart(t *testing.T) { testRestart(t, "1h", "0s") }

// testRestart checks that a job with the given TTL still holds its lock when wait has passed after
// a server crash. It also checks that the job survives a clean restart.
func testRestart(t *testing.T, ttl, wait string) {
	t.Parallel()
	sh := newShell(t)
	flags := "--listen " + freeAddress()
	srv, _ := sh.serve(flags)
	job := sh.holder("--lock a --ttl " + ttl)
	waiter := sh.waiter("waiter", "--lock a --ttl 1h")
	srv.kill()
	srv, _ = sh.serve(flags)
	sh.run("lkactor run --wait "+wait+" --lock a -- true", 75, "held by sh@")
	srv.stop()
	sh.serve(flags)
	job.finish(0, "token=1")
	waiter.finish(0, "token=2")
}

func TestDebugListenShowsLockGoroutines(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	srv, address := sh.serve("--memory --debug-listen 127.0.0.1:0")
	profile := srv.await(`url=(\S+)\n`) + "goroutine?debug=1"
	labels := func() string {
		found := regexp.MustCompile(`"lock":"[^"]*"`).FindAllString(httpGet(profile), -1)
		slices.Sort(found)
		return strings.Join(found, " ")
	}
	sh.holder("--lock exports/daily")
	job := sh.holder("--lock a --lock b")
	await(t, `^"lock":"a" "lock":"b" "lock":"exports/daily"$`, labels)
	job.finish(0, "")
	sh.holder("--lock c")
	await(t, `"lock":"c" "lock":"exports/daily"$`, labels)
	if body := httpGet("http://" + address + "/debug/pprof/"); !strings.HasPrefix(body, "404") {
		t.Errorf("the public port serves profiles: %s", body)
	}
}

// writePEM writes a file with one PEM block.
func (sh *shell) writePEM(name, blockType string, der []byte) {
	sh.t.Helper()
	text := pem.EncodeToMemory(&pem.Block{Type: blockType, Bytes: der})
	sh.write(name, string(text))
}

func TestExpiredCertificate(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(t, err)
	template := &x509.Certificate{
		NotBefore:   time.Now().Add(-48 * time.Hour),
		NotAfter:    time.Now().Add(-24 * time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	}
	public, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	check(t, err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	check(t, err)
	sh.writePEM("server.pem", "CERTIFICATE", public)
	sh.writePEM("server.key", "PRIVATE KEY", private)

	sh.serve("--memory --tls-cert server.pem --tls-key server.key")
	sh.run("lkactor run --ca server.pem --lock a -- true", 77, "expired")
	sh.run("lkactor cluster status --ca server.pem", 77, "expired")
}
