//go:build linux

package e2e

import (
	"errors"
	"os"
	"testing"

	"github.com/leasekeeper/lkactor/actors/client"
)

// These tests read files that version 0.1 wrote. If one fails, fix the code: the files must
// never be regenerated. A README next to them describes them.

// etlSession is the ID of the session that holds "exports" in the files of 0.1.
const etlSession = "6b84ef14-addb-44fa-9636-c7c3fb803e64"

// newShellWithFiles starts a parallel test in a directory with a copy of the files of 0.1.
func newShellWithFiles(t *testing.T) *shell {
	t.Parallel()
	sh := newDefaultShell(t)
	files := os.DirFS("testdata/v0.1")
	check(t, os.CopyFS(sh.dir, files))
	return sh
}

// checkStoredValues checks the built-in store of a server that has loaded the files.
func checkStoredValues(sh *shell, address string, values map[string]string) {
	t := sh.t
	c := dial(t, client.Config{Endpoints: []string{address}})
	for key, want := range values {
		if got, _, err := c.Read(t.Context(), "exports", key); got != want {
			t.Errorf("Read(%q) = %q, %v; want %q", key, got, err, want)
		}
	}
	if err := c.Write(t.Context(), "exports", "after", "stale", 101); !errors.Is(err, client.ErrStaleToken) {
		t.Errorf("Write with an old token = %v, want ErrStaleToken", err)
	}
}

func TestDataDirectoryInAnotherFormatIsRefused(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	sh.run("mkdir data", 0, "")
	sh.write("data/member.json", `{"lkactor_member":3}`)
	sh.write("data/log", "a log in that format")
	sh.run("cp -r data before", 0, "")
	for command, code := range map[string]int{
		"serve --listen 127.0.0.1:0 --data data": 78,
		"verify data":                            1,
		"backup --data data file":                1,
	} {
		sh.run("lkactor "+command, code, "member.json: unsupported format 3: this lkactor supports only format 4")
		sh.run("diff -r before data; test ! -e file", 0, "^$")
	}
}

func TestV01DataDirectory(t *testing.T) {
	sh := newShellWithFiles(t)
	sh.run("tar -xzf data.tar.gz --no-same-owner; lkactor verify data", 0, "intact")
	_, address := sh.serve("--data data")
	sh.run("lkactor locks", 0, `^LOCK .*
exports +held +exclusive +etl +worker-1 +102 .*
exports +waiting .* report .*
exports +waiting .* mail .*
gpus +held +slot-0 +etl +worker-1 +101 .*
gpus +held +slot-1 +mail +worker-1 +102 .*
nightly +min-hold .* 101 .*
$`)
	checkStoredValues(sh, address, map[string]string{"before": "in the snapshot", "after": "in the log"})
	sh.run("lkactor run --lock idle -- printenv LKACTOR_TOKEN", 0, "^103\n")

	// The grant has the TTL to which the log raised the session's.
	sh.run("lkactor revoke --force --session "+etlSession, 0, "Ended session etl@")
	sh.run("lkactor locks", 0, `\nexports +held +exclusive +report +worker-1 +103 .* (1d0h|23h59m)`)
	sh.run("lkactor locks reports", 0, `\nreports +held +exclusive +report +worker-1 +101 `)
}

// The default floor must not apply to state that has issued tokens without any floor.
func TestV01DataDirectoryWithoutAFloorKeepsItsTokens(t *testing.T) {
	sh := newShellWithFiles(t)
	sh.run("tar -xzf no-floor.tar.gz --no-same-owner", 0, "")
	sh.serve("--data no-floor")
	sh.run("lkactor run --lock exports -- printenv LKACTOR_TOKEN", 0, "^3\n")
	sh.run("lkactor run --lock new -- printenv LKACTOR_TOKEN", 0, "^1\n")
}

func TestV01Backup(t *testing.T) {
	sh := newShellWithFiles(t)
	sh.run("lkactor restore state.backup --data restored --token-floor 1000", 0, "")
	_, address := sh.serve("--data restored")
	sh.run("lkactor locks", 0, `^LOCK .*
exports +revoked +exclusive +etl +worker-1 +102 .*
gpus +revoked +slot-0 +etl +worker-1 +101 .* (1d0h|23h59m)
gpus +revoked +slot-1 +mail +worker-1 +102 .* (12h0m|11h59m)
nightly +min-hold .* 101 .* (1d0h|23h59m)
$`)
	checkStoredValues(sh, address, map[string]string{"before": "in the snapshot", "after": "in the log"})
	sh.run("lkactor revoke --force --session "+etlSession, 0, "Ended session etl@")
	sh.run("lkactor run --lock exports -- printenv LKACTOR_TOKEN", 0, "^1001\n")
}

func TestV01BackupWithAResizedPool(t *testing.T) {
	sh := newShellWithFiles(t)
	sh.run("lkactor restore pool.backup --data restored --token-floor 1000", 0, "")
	sh.serve("--data restored")
	sh.run("lkactor pool list", 0, `\ndb/pool +3 `)
}

func TestV01History(t *testing.T) {
	sh := newShellWithFiles(t)
	sh.run("tar -xzf data.tar.gz --no-same-owner", 0, "")
	const deadlock = `deadlock.*"younger"`
	sh.run("lkactor explain data --problems", 0, deadlock)

	server, _ := sh.serve("--data data")
	sh.run("lkactor run --lock idle -- true", 0, "")
	for _, explain := range []string{"lkactor explain ", "lkactor explain data "} {
		sh.await(explain+"--lock idle", "with token 103")
		sh.run(explain+"--lock exports --at now", 0, `held by "etl" on worker-1 .*token 102.*\n  1. "report".*\n  2. "mail"`)
		sh.run(explain+"--problems --from 2000-01-01", 0, deadlock)
	}
	server.stop()
	sh.run("lkactor verify data", 0, "intact")
}
