//go:build linux && integration

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// A viewer reaches only one member, as through a port-forward. The member c has lost its history.
func TestExplainThroughAnyOneMember(t *testing.T) {
	t.Parallel()
	c := newCluster(t, onLoopback)
	c.env = append(c.env, "LKACTOR_AUTH_FILE=auth.yaml", "LKACTOR_CA=ca.pem")
	c.run("lkactor key create ops --role admin >ops; lkactor key create eve --role viewer >eve", 0, "")
	c.env = append(c.env, "LKACTOR_API_KEY_FILE=ops")
	for _, name := range memberNames {
		c.flags[name] += fmt.Sprintf(" --tls-cert %s.pem --tls-key %[1]s.key", name)
	}
	c.startMembers("lkactor", memberNames...)
	c.awaitHealthy()

	c.run("lkactor acquire --lock db --name upgrade --ttl 1h --reason schema", 0, "")
	c.run("lkactor run --lock db --name backup --wait 0 -- true", 75, "")
	report := c.waiter("report", "--lock db")
	busy := time.Now().Format(time.RFC3339Nano)
	c.run("lkactor revoke db --force --token 1", 0, "")
	report.finish(0, "token=2")

	export := c.holder("--lock x --name export --ttl 3s")
	c.running["a"].kill()
	c.running["b"].kill()
	if export.wait() == 0 {
		t.Fatal("the job kept its lock without a quorum")
	}
	c.run("lkactor explain --lock db --at "+busy, 0, `held by "upgrade"`) // c has no quorum
	c.startMembers("lkactor", "a", "b")
	c.awaitHealthy()
	c.await("lkactor explain c --session export", `"export" on \S+ lost x`)
	c.run("rm c/history/history-*", 0, "")
	c.await("lkactor run --lock later -- true; lkactor explain c --lock later", "granted")
	c.run("lkactor explain c --lock db --at "+busy, 1, "is before the history")

	const upgrade = `held by "upgrade" on \S+ \(user "ops", .*reason "schema"\) with token 1`
	// Only the service knows the user's roles, the time of a last command without events, and that
	// the open jobs are still alive.
	const diff = "diff -I '^Problems found from' -I 'searched up to:' -I 'does not say how' - remote"
	for _, endpoint := range c.endpoints {
		explain := "lkactor explain --api-key-file eve --server " + endpoint
		for flags, want := range map[string]string{
			"--lock db --at " + busy: upgrade + `.*\n  1\. "report"`,
			"--problems":             `waiting time:\n  db: (?s:.*)token 1 of "upgrade" was revoked by "ops"`,
			"--session backup":       `acquire by "backup" rejected: ` + upgrade,
			"--session export":       `cause: +the service was unavailable(?s:.*)leader change: .* a new leader`,
		} {
			c.run(explain+" "+flags, 0, want)
			c.run(explain+" "+flags+" >remote; lkactor explain a "+flags+" | "+diff, 0, "")
		}
	}
}

func TestIncidentGuideRecipes(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	check(t, os.CopyFS(sh.dir, os.DirFS(filepath.Join(repositoryRoot, "docs/examples/incidents"))))
	blocks := shellBlocks(sh, "docs/guides/history.md")
	wantBlocks(t, blocks, 1, 1)
	runBlocks(sh, blocks)

	// A server's directory also has compressed files and other ones.
	sh.serve("--data live --history-file-size 1KiB --token-floor 0")
	sh.run("lkactor acquire --lock db --name upgrade --ttl 1h; lkactor revoke db --force --token 1", 0, "")
	sh.await("lkactor run --lock other -- true; ls live/history", `\.zst\n`)
	sh.await("cd live; "+blocks[0].script, `^\S+ db upgrade CAUSE_REVOKED\n$`)
}
