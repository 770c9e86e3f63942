//go:build linux && integration

package e2e

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/server/authfile"
	"github.com/leasekeeper/lkactor/sequencer/access"
)

func TestTroubleshootingRevokesTheRootBlocker(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	blocks := without(shellBlocks(sh, "docs/guides/troubleshooting.md"), "--token-floor")
	wantBlocks(t, blocks, 3, 0)
	// The last block waits for the jobs of the one before it, so they need the same shell.
	runBlocks(sh, []shellBlock{blocks[0], {script: blocks[1].script + blocks[2].script}})
}

func TestTroubleshootingRecoversFromTheWrongDirectory(t *testing.T) {
	t.Parallel()
	sh := newDefaultShell(t)
	sh.write("report", "figures")
	const publish = "lkactor run --lock report -- lkactor publish report published"
	for _, start := range []struct {
		dir  string
		code int
	}{{"real", 0}, {"wrong", 0}, {"real", 79}} {
		server, _ := sh.serve("--data " + start.dir)
		sh.run(publish, start.code, "")
		server.stop()
	}

	// The command has a resolution of one second, and no reader is faster than that.
	time.Sleep(time.Second)
	blocks := parseBlocks(readDocument(t, "docs/guides/troubleshooting.md"))
	flags := strings.TrimPrefix(blocks[blockWith(t, blocks, "--token-floor")].script, "lkactor serve")
	for _, flags := range []string{flags, ""} { // one start with the flag is enough
		server, _ := sh.serve("--data real " + flags)
		sh.run(publish, 0, "")
		server.stop()
	}
}

func TestBackupGuideSingleServer(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	blocks := without(shellBlocks(sh, "docs/guides/backup.md"), "trial|podman")
	wantBlocks(t, blocks, 4, 0)
	// The lock is granted before the backup, and once more after it.
	grant := shellBlock{script: "lkactor run --lock nightly -- printenv LKACTOR_TOKEN >late.token"}
	blocks = slices.Insert(blocks, blockWith(t, blocks, "lkactor backup"), grant)
	blocks = slices.Insert(blocks, blockWith(t, blocks, "lkactor restore"), grant)
	runBlocks(sh, blocks)
	sh.run(`lkactor run --lock nightly -- sh -c 'test "$LKACTOR_TOKEN" -gt "$(cat late.token)"'`, 0, "")
}

const asTrialAdmin = ". trial/admin/client.env; "

// newTrialShell returns a shell for the trial cluster of the guides. That cluster uses the default
// ports, so the test must run in a network namespace of its own.
func newTrialShell(t *testing.T) *shell {
	sh := newDefaultShell(t)
	// The commands are not retried, so a busy machine must not cause an election between them.
	sh.env = append(sh.env, "LKACTOR_ELECTION_TIMEOUT=2s")
	sh.run("ip link set lo up", 0, "")
	return sh
}

// trialBlocks returns the blocks of a guide that are about the trial cluster.
func trialBlocks(t *testing.T, guide string) []shellBlock {
	blocks := parseBlocks(readDocument(t, "docs/guides/"+guide))
	isOther := func(b shellBlock) bool { return !strings.Contains(b.script, "trial") }
	return slices.DeleteFunc(blocks, isOther)
}

func TestClusterGuideSingleServer(t *testing.T) {
	if os.Getenv(inNamespace) == "" {
		rerunInNamespace(t)
		return
	}
	sh := newTrialShell(t)
	// The address is not on loopback, so the server and the job treat each other as remote.
	const host = "192.0.2.1"
	sh.run("ip address add "+host+"/32 dev lo", 0, "")
	blocks := parseBlocks(strings.ReplaceAll(readDocument(t, "docs/guides/cluster.md"), "locks-1", host))
	job := blockWith(t, blocks, "echo connected")
	runBlocks(sh, blocks[:job])
	sh.run("mkdir worker; cp one/admin/ca.pem jobs.key worker; cd worker; "+blocks[job].script, 0, "^connected\n")
}

func TestClusterGuide(t *testing.T) {
	if os.Getenv(inNamespace) == "" {
		rerunInNamespace(t)
		return
	}
	sh := newTrialShell(t)
	servers := runBlocks(sh, trialBlocks(t, "cluster.md"))

	newest := servers[len(servers)-1]
	newest.await(`reloaded files="--cluster-ca`)
	sh.await(asTrialAdmin+"lkactor cluster status", `^NAME.*\n([abd] +\S+ +(leader|follower).*\n){3}$`)
	sh.await(asTrialAdmin+"lkactor run --api-key-file etl.key --lock exports/a -- printenv LKACTOR_TOKEN", `^\d{16}\n`)
}

func TestBackupGuideCluster(t *testing.T) {
	if os.Getenv(inNamespace) == "" {
		rerunInNamespace(t)
		return
	}
	sh := newTrialShell(t)
	setUp := trialBlocks(t, "cluster.md")
	setUp = setUp[:blockWith(t, setUp, "cluster status")+1]
	// The lock is granted once more after the backup.
	lateGrant := shellBlock{script: asTrialAdmin + "lkactor run --lock nightly -- printenv LKACTOR_TOKEN >late.token"}
	restore := trialBlocks(t, "backup.md")
	restore = slices.Insert(restore, blockWith(t, restore, "lkactor restore"), lateGrant)
	survivor := restore[blockWith(t, restore, "lkactor verify")]
	servers := runBlocks(sh, slices.Concat(setUp, without(restore, "lkactor verify")))

	sh.await(asTrialAdmin+"lkactor cluster status", `^NAME.*\n([abc] +\S+ +(leader|follower).*\n){3}$`)
	sh.run(asTrialAdmin+`lkactor run --lock nightly -- sh -c 'test "$LKACTOR_TOKEN" -gt "$(cat late.token)"'`, 0, "")

	for _, server := range servers {
		server.stop()
	}
	sh.run(survivor.script+"lkactor restore survivor.backup --data scratch", 0, "intact")
}

func TestDocumentedAuthFileIsValid(t *testing.T) {
	example := codeBlocks(t, "docs/guides/users.md", "yaml")[0]
	_, err := authfile.Parse([]byte(example))
	check(t, err)
}

func TestDocumentedQuotasAreTheDefaults(t *testing.T) {
	text := strings.ReplaceAll(readDocument(t, "docs/reference/limits.md"), ",", "")
	user := access.UserQuota()
	engine := access.EngineQuota()
	for name, defaults := range map[string][2]int{
		"sessions":           {user.Sessions, engine.Sessions},
		"leases":             {user.Leases, engine.Leases},
		"leases_per_session": {user.LeasesPerSession, engine.LeasesPerSession},
		"watches":            {user.Watches, engine.Watches},
		"stored_bytes":       {user.StoredBytes, engine.StoredBytes},
		"in_flight":          {user.InFlight, engine.InFlight},
	} {
		row := fmt.Sprintf("| `%s` | %d | %d |", name, defaults[0], defaults[1])
		if !strings.Contains(text, row) {
			t.Errorf("the document has no row %s", row)
		}
	}
}

func TestUsersGuide(t *testing.T) { runGuide(t, "users", "", 3, 0) }

// TestRunbookClearsDatedLocks runs the remaining block.
func TestMonitoringGuide(t *testing.T) { runGuide(t, "monitoring", "once clear", 3, 0) }
