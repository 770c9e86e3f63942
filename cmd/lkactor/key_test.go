//go:build linux

package main

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors/server/authfile"
	"github.com/leasekeeper/lkactor/sequencer/access"
)

func TestAccessDocument(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	runBlocks(sh, shellBlocks(sh, "docs/ACCESS.md", 3))

	text, err := os.ReadFile("../../docs/ACCESS.md")
	check(t, err)
	_, example, _ := strings.Cut(string(text), "```yaml\n")
	example, _, _ = strings.Cut(example, "```")
	_, err = authfile.Parse([]byte(example))
	check(t, err)

	a, b := access.TenantQuota(), access.EngineQuota()
	for name, defaults := range map[string][2]int{
		"sessions": {a.Sessions, b.Sessions}, "leases": {a.Leases, b.Leases}, "watches": {a.Watches, b.Watches},
		"leases_per_session": {a.LeasesPerSession, b.LeasesPerSession}, "in_flight": {a.InFlight, b.InFlight},
		"stored_bytes": {a.StoredBytes, b.StoredBytes},
	} {
		row := fmt.Sprintf("| `%s` | %d | %d |", name, defaults[0], defaults[1])
		if !strings.Contains(strings.ReplaceAll(string(text), ",", ""), row) {
			t.Errorf("the document has no row %s", row)
		}
	}
}

func TestCommandsWithPrefixRole(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	sh.env = append(sh.env, "LKACTOR_AUTH_FILE=auth.yaml", "LKACTOR_API_KEY_FILE=ops")
	sh.run("lkactor key create ops --role admin >ops; lkactor key create team --role admin:a/ >team", 0, "")
	sh.serve("--memory")
	sh.holder("--name hidden --lock secret")
	sh.waiter("loader", "--lock a/1 --lock secret")
	sh.waiter("report", "--lock a/1")

	sh.env = append(sh.env, "LKACTOR_API_KEY_FILE=team")
	label := sh.run("lkactor why report", 0, `(loader@\S+) is waiting for a lock outside your prefixes`)
	sh.run("lkactor why "+label, 0, "^loader@")
	sh.run("lkactor why a/1", 0, "^a/1 is held by loader@") // and not "blocked by loader"
	sh.run("lkactor why", 0, `^loader@\S+ is itself waiting.*\nBLOCKED.*\n1 +loader `)
	sh.run("lkactor why hidden", 77, "found no open session")
	sh.run("lkactor revoke --session report", 77, "admin role on the empty prefix")
	sh.run("lkactor revoke a/1 --session "+label, 0, "Revoked a/1")
}

func TestKeyCreate(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	const create = "lkactor key create etl --auth-file auth.yaml"
	sh.run(create, 78, "needs a role")
	sh.run(create+" --role user:", 64, "omit the colon")
	sh.run(create+" --role user:a/; stat -c %a auth.yaml", 0, `^lka_\w{26}\n600\n$`)
	sh.run("mv auth.yaml real; ln -s real auth.yaml; chmod 640 real;"+create+"; stat -c %a real; grep -c sha256 real",
		0, `\n640\n2\n$`)
	sh.run("touch real.lock;"+create, 78, "another command is updating")
}
