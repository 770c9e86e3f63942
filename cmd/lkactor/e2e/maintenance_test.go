//go:build linux && integration

package e2e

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

func TestInMemoryServerUsesNewestRules(t *testing.T) {
	next := buildNextRelease(t)
	t.Parallel()
	sh := newShell(t)
	address := sh.start(next + " serve --memory --listen 127.0.0.1:0").await(`serves locks on (\S+) `)
	sh.run("lkactor run --server "+address+" --lock retired -- true", 64, "is retired")
}

// Members are upgraded and replaced one at a time under load, and then a backup is restored.
func TestClusterMaintenance(t *testing.T) {
	next := buildNextRelease(t)
	t.Parallel()
	c := newCluster(t, onLoopback)
	c.startMembers("lkactor", memberNames...)
	c.awaitHealthy()
	stop := startLoad(t, client.Config{Endpoints: c.endpoints}, 64)
	defer stop()
	for _, name := range memberNames {
		c.run("lkactor run --lock retired -- true", 0, "") // off until all members support the new rule
		c.running[name].stop()
		c.startMembers(next, name)
		c.awaitHealthy()
	}
	c.await("lkactor run --lock retired -- true || echo exit $?", "exit 64")

	c.running["c"].stop()
	c.startMembers("lkactor", "c")
	if c.running["c"].wait() == 0 {
		t.Error("a downgraded member exited cleanly")
	}
	c.running["c"].await("upgrade lkactor")
	c.startMembers(next, "c")
	c.awaitHealthy()

	c.transferLeader("a")
	c.await("lkactor pool set pool 0 --force", "is now 0")
	c.transferLeader("b")
	c.running["c"].kill()
	c.run("lkactor cluster status", 1, `(?s)\nc +\S+ +unreachable.*lost redundancy`)
	c.run("rm -r c", 0, "")
	c.startMembers(next, "c")
	c.await("lkactor cluster replace c "+c.peers["c"], `\nc +\S+ +follower`)
	c.awaitHealthy()
	c.run("lkactor why kept-1", 0, "kept-1 is held by job-1@")
	c.run("lkactor run --semaphore pool=4 --wait 0s -- true", 75, "paused the pool")
	stop()

	c.run("lkactor run --lock last -- true", 0, "")
	c.await("lkactor backup file", "bytes")
	c.run("unset LKACTOR_TOKEN_FLOOR; "+next+" restore file --data restored --token-floor 0", 78, "is below token")
	c.run(next+" restore file --data restored --token-floor 1000000", 0, "above 1000000")
	address := c.start(next + " serve --listen 127.0.0.1:0 --data restored").await(`serves locks on (\S+) `)
	for _, lock := range []string{"last", "new"} {
		c.run("lkactor run --server "+address+" --lock "+lock+" -- printenv LKACTOR_TOKEN", 0, "^1000001\n")
	}
}

// Under load, a cluster moves to a new CA for its members, servers and clients, and then restarts.
func TestCertificateRotationAndRollingRestart(t *testing.T) {
	t.Parallel()
	c := newCluster(t, onLoopback)
	c.write("auth.yaml", `users: {ops: {certificate: ops, roles: {"": admin}}}`)
	key := c.run("lkactor key create etl --auth-file auth.yaml --role user | tee key", 0, `\S+`)
	c.writeCertificates("new", "a=127.0.0.1,b=127.0.0.1,c=127.0.0.1")
	c.writeCertificates("users", "ops=ops")
	c.writeCertificates("new-users", "ops=ops")
	c.run("cat ca.pem new/ca.pem >both.pem", 0, "")
	c.env = append(c.env, "LKACTOR_CA=both.pem")
	for _, name := range memberNames {
		c.flags[name] += fmt.Sprintf(" --tls-cert %s.pem --tls-key %[1]s.key", name) +
			" --client-ca users/ca.pem --auth-file auth.yaml"
	}
	c.startMembers("lkactor", memberNames...)
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	bundle := c.run("cat both.pem", 0, "(?s).*")
	config.RootCAs.AppendCertsFromPEM([]byte(bundle))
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
	rotate("lkactor cluster update init\n"+copyCertificates, reloaded)
	after := c.run("cat a.pem", 0, "(?s).*")
	if strings.Contains(after, before) {
		t.Error("the certificate was not renewed")
	}
	rotate("cp new/[abc].pem .", "keeping the previous.*does not match")
	rotate("cp new/[abc].key .", "keeping the previous.*other members would reject")
	rotate("head -c -100 both.pem >ca.pem", "keeping the previous.*truncated")
	rotate("cp both.pem ca.pem", reloaded)
	rotate("cp new/ca.pem ca.pem", reloaded)
	rotate("cp new/ca.pem users/ca.pem", "keeping the previous.*overlaps")
	rotate("cp new-users/ca.pem users/ca.pem", reloaded)
	c.env = append(c.env, "LKACTOR_CA=new/ca.pem", "LKACTOR_CERT=new-users/ops.pem", "LKACTOR_KEY=new-users/ops.key")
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

func TestShrinkingToOneVoterWarns(t *testing.T) {
	t.Parallel()
	c := newCluster(t, onLoopback)
	c.startMembers("lkactor", memberNames...)
	c.awaitHealthy()
	// An election can interrupt admin commands, which do not retry by themselves.
	c.await("lkactor cluster transfer-leader a; lkactor cluster remove c", `\nb +\S+ +follower.*\n$`)
	c.running["c"].stop()
	const warning = `^lkactor: warning: "b" is one of only two voters`
	c.await("lkactor cluster replace b localhost:1", warning)
	c.await("lkactor cluster remove b", warning)

	// The last member restarts both with its old list and without one.
	c.env = append(c.env, "LKACTOR_SERVER="+c.endpoints[0])
	c.await("lkactor cluster transfer-leader a; lkactor cluster remove b", `\nNAME.*\na +\S+ +leader.*\n$`)
	c.running["b"].stop()
	c.running["a"].stop()
	c.startMembers("lkactor", "a")
	c.await("lkactor run --lock a -- echo ran", "^ran")
	c.running["a"].stop()
	c.flags["a"], _, _ = strings.Cut(c.flags["a"], " --cluster")
	c.startMembers("lkactor", "a")
	c.await("lkactor run --lock a -- echo ran", "^ran")
}

func TestCommandsWithFrozenMember(t *testing.T) {
	t.Parallel()
	c := newCluster(t, onLoopback)
	c.startMembers("lkactor", memberNames...)
	c.awaitHealthy()
	c.holder("--lock held --ttl 1h")
	c.running["a"].signal(syscall.SIGSTOP) // the first in LKACTOR_SERVER
	c.run("lkactor run --lock free --wait 0s -- echo ran", 0, "^ran")
	c.run("lkactor locks; lkactor why held; lkactor revoke held", 0, "Revoked held")
	c.run("lkactor cluster status", 1, `(?s)\na +\S+ +unreachable.*lost redundancy`)
	// An election can interrupt admin commands, which do not retry by themselves.
	c.await("lkactor backup file", "Wrote")
	c.run("lkactor backup file", 78, "already exists")
	c.transferLeader("b")

	c.running["b"].kill()
	// Until its election timeout, c reports that it cannot reach b.
	c.run("lkactor cluster status", 69, `(?s)unreachable.*\nlkactor: (no leader|.*the leader "b")`)
	c.await("lkactor cluster status || echo exit $?", "(?s)unreachable.*no leader.*exit 69")
}

// The job outlives the lease that the first server granted.
func TestKeepAlivesResumeAfterRestart(t *testing.T) { testRestart(t, "9s", "9s") }
