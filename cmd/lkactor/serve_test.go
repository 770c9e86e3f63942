//go:build linux

package main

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

func TestServeRejectsUnsafeFlags(t *testing.T) {
	sh, address := newServer(t)
	for flags, pattern := range map[string]string{
		"--listen :0":                              "reachable from other machines",
		"--listen 0.0.0.0:0 --auth-file t":         "reachable from other machines",
		"--listen [::]:0 --tls-cert c --tls-key k": "reachable from other machines",
		"--debug-listen :0":                        "must be a loopback address",
		"--cluster a=127.0.0.1:1 --auth-file t":    "requires --cluster-ca",
		"--behind-proxy":                           "requires --auth-file",
		"--client-ca c":                            "requires --auth-file",
		"--tls-cert c":                             "requires both",
		"--log-format xml":                         "text or json",
		"--skip-entry 12":                          "INDEX:CHECKSUM",
		"--memory --history":                       "cannot be combined",
		"--token-floor -1":                         "--token-floor must be",
	} {
		sh.run("lkactor serve "+flags, 64, pattern)
	}
	sh.run("lkactor serve --listen "+address, 69, "in use")
	sh.run("lkactor cluster status", 1, "in-memory server")
	sh.run("lkactor cluster add x", 64, "HOST:PORT")
	sh.run("lkactor backup file", 1, "in-memory server")
	sh.run("ls", 0, "^$")
}

func TestJobsSurviveRestart(t *testing.T) {
	t.Parallel()
	sh, flags := newShell(t), "--listen "+freeAddress()
	srv, _ := sh.serve(flags)
	job, waiter := sh.holder("--lock a --ttl 9s"), sh.waiter("waiter", "--lock a")
	srv.kill()
	srv, _ = sh.serve(flags)
	// This outlasts the lease that the first server granted.
	sh.run("lkactor run --wait 9s --lock a -- true", 75, "held by sh@")
	srv.stop()
	sh.serve(flags)
	job.finish(0, "token=1")
	waiter.finish(0, "token=2")
}

func TestTokenFloor(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	for _, c := range []struct{ flags, token string }{
		{"--memory --token-floor 7", "8"},
		{"--token-floor 500", "501"},
		{"--token-floor 500", "502"},
		{"", "503"},
	} {
		srv, _ := sh.serve(c.flags)
		sh.run("lkactor run --lock a -- printenv LKACTOR_TOKEN", 0, "^"+c.token+"\n")
		srv.stop()
	}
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
	sh.write("server.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: public})))
	sh.write("server.key", string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})))
	sh.serve("--memory --tls-cert server.pem --tls-key server.key")
	sh.run("lkactor run --ca server.pem --lock a -- true", 77, "expired")
	sh.run("lkactor cluster status --ca server.pem", 77, "expired")
}

func TestClientCertificates(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	sh.run("lkactor cluster certs . --cluster server=127.0.0.1:1,etl=etl:1,ops=ops:1,guest=guest:1", 0, "")
	sh.write("auth.yaml", `users:
  ops: {certificate: ops, roles: {"": admin}}
  etl: {certificate: etl, roles: {"": user}}
  guest: {certificate: guest, roles: {"": viewer}}`)
	sh.write("dash", "-")
	sh.serve("--tls-cert server.pem --tls-key server.key --client-ca ca.pem --auth-file auth.yaml")
	sh.env = append(sh.env, "LKACTOR_CA=ca.pem")
	as := func(user string) string { return " --cert " + user + ".pem --key " + user + ".key" }

	sh.holder("--lock a" + as("etl"))
	sh.run("lkactor locks", 77, "missing client certificate")
	sh.run("lkactor locks --api-key-file dash", 77, "invalid API key")
	sh.run("lkactor locks"+as("server"), 77, "no user has a certificate")
	sh.run("lkactor locks --json"+as("guest"), 0, `"user":"etl"`)
	sh.run("lkactor cluster status"+as("guest"), 0, "standalone")
	sh.run("lkactor run --lock b"+as("guest")+" -- true", 77, "have the user role")
	sh.run("lkactor revoke a"+as("etl"), 77, "have the admin role")
	sh.run("lkactor backup file"+as("etl"), 77, "have the admin role")
	sh.run("lkactor backup file"+as("ops"), 0, "Wrote")
	sh.run("lkactor backup file"+as("ops"), 78, "exists")
}

func TestServiceHelpFitsTerminal(t *testing.T) {
	sh := newShell(t)
	for _, name := range []string{"serve", "run", "locks", "why", "revoke", "mcp", "backup", "restore", "verify",
		"cluster", "cluster certs", "cluster add"} {
		sh.run("lkactor "+name+" --help", 0, `^(.{0,80}\n)+$`)
	}
}
