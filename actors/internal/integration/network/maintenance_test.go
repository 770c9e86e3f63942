//go:build linux && integration

package network

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// The CA of the servers is replaced as docs/guides/certificates.md describes. Connections stay open
// through that, so the jobs need the new CA only when the members restart.
func TestReplaceCA(t *testing.T) {
	t.Parallel()
	c := startCluster(t, withTLS, geography{})
	c.startEach(allKinds, c.members[0].jobHost)
	c.awaitJobs()

	c.runLkactor("cluster init fresh --members a=unused.test")
	for _, step := range []string{
		"cat fresh/admin/ca.pem >>admin/ca.pem",
		"cp fresh/admin/ca.key admin",
		"cp fresh/admin/ca.pem admin",
	} {
		c.operator.run(fmt.Sprintf("cd %q && %s", c.dir, step), "")
		c.updateFolders("")
	}
	var restarted time.Time
	for _, m := range c.members {
		c.restart(m)
		restarted = time.Now()
		c.awaitReady(m)
	}
	c.wantSurvival(restarted, 0)
}

// runLkactor runs a command that must succeed, as the admin in the cluster's directory.
func (c *cluster) runLkactor(args string) {
	c.t.Helper()
	c.operator.run(fmt.Sprintf("cd %q && . admin/client.env && %q %s", c.dir, lkactor, args), "")
}

// updateFolders runs "lkactor cluster update", and waits until the members have loaded their new
// certificates.
func (c *cluster) updateFolders(flags string) {
	c.t.Helper()
	seen := make(map[*member]int)
	for _, m := range c.members {
		seen[m] = len(m.output.String())
	}
	c.runLkactor("cluster update . " + flags)
	for _, m := range c.members {
		await(c.t, func() error {
			if !strings.Contains(m.output.String()[seen[m]:], `reloaded files="--tls-cert`) {
				return fmt.Errorf("member %s has not reloaded its certificate", m.name)
			}
			return nil
		})
	}
}
