//go:build linux && integration

package network

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// The CA of the servers is replaced as docs/guides/cluster.md describes. Connections stay open
// through that, so the jobs need the new CA only when the members restart.
func TestReplaceCA(t *testing.T) {
	t.Parallel()
	c := startCluster(t, withTLS, geography{})
	c.startEach(allKinds, c.members[0].jobHost)
	c.awaitJobs()

	check(t, c.tryLkactor("cluster init fresh --members a=unused.test"))
	for _, step := range []string{
		"cat fresh/admin/ca.pem >>admin/ca.pem",
		"cp fresh/admin/ca.key admin",
		"cp fresh/admin/ca.pem admin",
	} {
		c.operator.run(fmt.Sprintf("cd %q && %s", c.dir, step), "")
		c.renewCertificates()
	}
	var restarted time.Time
	for _, m := range c.members {
		c.restart(m)
		restarted = time.Now()
		c.awaitReady(m)
	}
	c.wantSurvival(restarted, 0)
}

// Every member is replaced by one on another host, as docs/guides/cluster.md describes. The jobs
// know only the shared name.
func TestReplaceAllMembers(t *testing.T) {
	t.Parallel()
	c := startCluster(t, oneName, geography{})
	c.startJobs(allKinds)

	var stopped time.Time
	for _, name := range []string{"d", "e", "f"} {
		old := c.members[0]
		successor := c.newMember(name)
		c.members = append(slices.Clone(c.members[1:]), successor)
		check(t, c.tryLkactor("cluster update . --members "+memberList(c.members)))
		c.createData(successor)
		c.startMember(successor)
		c.retryLkactor("cluster add " + name + " " + successor.hostname() + ":7421")
		c.zone.set(sharedName, c.members...)
		c.retryLkactor("cluster transfer-leader " + name)
		c.retryLkactor("cluster remove " + old.name)
		check(t, old.cmd.Process.Signal(syscall.SIGTERM))
		old.wait()
		stopped = time.Now()
	}
	c.retryLkactor("cluster status")
	c.wantSurvival(stopped, 0)
}

// tryLkactor runs a command as the admin, in the cluster's directory.
func (c *cluster) tryLkactor(args string) error {
	cmd := exec.Command("sh", "-c", fmt.Sprintf(". admin/client.env && exec %q %s", lkactor, args))
	cmd.Dir = c.dir
	if p := c.operator.start(cmd); p.wait() != nil {
		return fmt.Errorf("lkactor %s: %w\n%s", args, p.err, &p.output)
	}
	return nil
}

// retryLkactor repeats a command until it succeeds, because an election can interrupt it.
func (c *cluster) retryLkactor(args string) {
	c.t.Helper()
	await(c.t, func() error { return c.tryLkactor(args) })
}

// renewCertificates runs "lkactor cluster update", and waits until the members have reloaded.
func (c *cluster) renewCertificates() {
	c.t.Helper()
	seen := make(map[*member]int)
	for _, m := range c.members {
		seen[m] = len(m.output.String())
	}
	check(c.t, c.tryLkactor("cluster update ."))
	for _, m := range c.members {
		await(c.t, func() error {
			if !strings.Contains(m.output.String()[seen[m]:], `reloaded files="--tls-cert`) {
				return fmt.Errorf("member %s has not reloaded its certificate", m.name)
			}
			return nil
		})
	}
}
