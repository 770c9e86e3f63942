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
