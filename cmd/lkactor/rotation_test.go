//go:build linux

package main

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"strings"
	"syscall"
	"testing"

	"github.com/leasekeeper/lkactor/actors/client"
)

func TestAuthFileReload(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	sh.env = append(sh.env, "LKACTOR_AUTH_FILE=auth.yaml")
	sh.run("lkactor key create ops --role admin; cp auth.yaml without-etl", 0, "")
	srv, _ := sh.serve("--memory --behind-proxy")
	sh.run("lkactor key create etl --role user >key", 0, "")
	srv.await("reloaded") // without a signal
	job := sh.holder("--api-key-file key --lock a")

	sh.write("auth.yaml", "users:\n  etl: {role: user}")
	srv.signal(syscall.SIGHUP)
	srv.await("keeping the previous configuration.*auth.yaml.*line 2")
	sh.run("lkactor sessions --api-key-file key", 0, " etl ")

	sh.run("mv without-etl auth.yaml", 0, "")
	srv.signal(syscall.SIGHUP)
	job.exits(79, "")
	sh.run("lkactor locks --api-key-file key", 77, "invalid API key")
}

// Under load, a cluster moves to a new CA for its members, servers and clients, and then restarts.
func TestCertificateRotationAndRollingRestart(t *testing.T) {
	t.Parallel()
	c := newCluster(t, onLoopback)
	c.write("auth.yaml", `users: {ops: {certificate: ops, roles: {"": admin}}}`)
	key := c.run("lkactor key create etl --auth-file auth.yaml --role user | tee key", 0, `\S+`)
	c.run("lkactor cluster certs new --cluster $MEMBERS,ops=ops:1; cat ca.pem new/ca.pem >both.pem", 0, "")
	c.env = append(c.env, "LKACTOR_CA=both.pem")
	for _, name := range memberNames {
		c.flags[name] += fmt.Sprintf(" --tls-cert %s.pem --tls-key %[1]s.key --client-ca ca.pem --auth-file auth.yaml", name)
	}
	c.startMembers("lkactor", memberNames...)
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM([]byte(c.run("cat both.pem", 0, "(?s).*")))
	job := c.holder("--api-key-file key --lock nightly")
	stop := startLoad(t, client.Config{Endpoints: c.endpoints, TLS: config, APIKey: key}, 4)
	defer stop()

	rotate := func(script, result string) {
		t.Helper()
		c.run(script, 0, "")
		for _, p := range c.running {
			seen := len(p.out.String())
			p.signal(syscall.SIGHUP)
			await(t, result, func() string { return p.out.String()[seen:] })
		}
	}
	const reloaded = `(?s)reloaded files="--cluster-ca.*reloaded files="--auth-file.*reloaded files="--client-ca`
	before := c.run("cat a.pem", 0, "(?s).*")
	rotate("lkactor cluster certs . --cluster $MEMBERS", reloaded)
	if strings.Contains(c.run("cat a.pem", 0, "(?s).*"), before) {
		t.Error("the certificate was not renewed")
	}
	rotate("cp new/[abc].pem .", "keeping the previous.*does not match")
	rotate("cp new/[abc].key .", "keeping the previous.*other members would reject")
	rotate("head -c -100 both.pem >ca.pem", "keeping the previous.*truncated")
	rotate("cp both.pem ca.pem", reloaded)
	rotate("cp new/ca.pem ca.pem", reloaded)
	c.env = append(c.env, "LKACTOR_CA=new/ca.pem", "LKACTOR_CERT=new/ops.pem", "LKACTOR_KEY=new/ops.key")
	c.awaitHealthy()

	probe := &http.Client{Transport: &http.Transport{TLSClientConfig: config.Clone()}, Timeout: testTimeout}
	for i, name := range memberNames {
		c.running[name].stop()
		c.startMembers("lkactor", name)
		await(t, "^200", func() string {
			resp, err := probe.Get("https://" + c.endpoints[i] + "/readyz")
			if err != nil {
				return err.Error()
			}
			defer resp.Body.Close()
			return resp.Status
		})
	}
	job.finish(0, "token=1")
}
