//go:build linux && integration

package e2e

import (
	"fmt"
	"os"
	"testing"
)

// These prefixes run a command under another account, which finds lkactor in the working directory.
const (
	asNobody = "setpriv --reuid=65534 --regid=65534 --clear-groups "
	asDaemon = "setpriv --reuid=1 --regid=1 --clear-groups "
)

// newSharedShell starts a parallel test with a shell in a directory that every account can use.
func newSharedShell(t *testing.T) *shell {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	t.Parallel()
	sh := newShell(t)
	dir, err := os.MkdirTemp("/tmp", "lkactor-accounts") //nolint:usetesting // t.TempDir is private
	check(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	sh.dir = dir
	sh.run(`chmod 777 .; install -m 755 "$(command -v lkactor)" .`, 0, "")
	return sh
}

func TestOtherAccountsAreDenied(t *testing.T) {
	sh := newSharedShell(t)
	srv, _ := sh.serve("--debug-listen 127.0.0.1:0")
	profiles := srv.await(`url=(\S+)\n`)
	sh.run("lkactor run --lock a --once today -- true", 0, "")

	const denial = "only its own account and root, not user ID 65534; .*--auth-file.*--all-accounts"
	sh.run(asNobody+"./lkactor backup stolen.backup", 77, denial)
	srv.await("request denied.*" + denial)
	sh.run(asNobody+"./lkactor once clear a", 77, denial)
	sh.run(asNobody+"./lkactor run --lock a -- true", 77, denial)
	sh.run(asNobody+"./lkactor watch", 77, denial)
	sh.run(asNobody+"./lkactor cluster status", 77, denial)
	sh.run("test ! -e stolen.backup && lkactor run --lock a --once today -- false", 0, "")

	const curl = asNobody + "curl -qs --noproxy '*' -w ' status=%{http_code}' "
	sh.run(curl+"http://$LKACTOR_SERVER/metrics", 0, denial)
	sh.run(curl+"http://$LKACTOR_SERVER/healthz", 0, "status=200")
	sh.run(curl+"http://$LKACTOR_SERVER/readyz", 0, "status=200")
	sh.run(curl+profiles, 0, `--all-accounts.*\s+status=403`)
}

func TestOwnAccountAndRootAreAdmitted(t *testing.T) {
	sh := newSharedShell(t)
	srv := sh.start(asNobody + "./lkactor serve --memory --listen 127.0.0.1:0")
	sh.env = append(sh.env, "LKACTOR_SERVER="+srv.await(`serves locks on (\S+) `))
	sh.run(asNobody+"./lkactor run --lock a -- true", 0, "")
	sh.run("lkactor run --lock a -- true", 0, "")
	sh.run(asDaemon+"./lkactor run --lock a -- true", 77, "not user ID 1;")
}

func TestAllAccounts(t *testing.T) {
	sh := newSharedShell(t)
	sh.env = append(sh.env, "LKACTOR_ALL_ACCOUNTS=true")
	srv, _ := sh.serve("--memory --debug-listen 127.0.0.1:0")
	sh.run(asNobody+"./lkactor run --lock a -- true", 0, "")
	sh.run(asNobody+"curl -qfs --noproxy '*' "+srv.await(`url=(\S+)\n`), 0, "goroutine")
}

func TestAuthFileAdmitsOtherAccountsExceptToDebugPort(t *testing.T) {
	sh := newSharedShell(t)
	sh.run("lkactor key create ops --auth-file auth.yaml --role admin >key; chown 65534 key", 0, "")
	srv, _ := sh.serve("--memory --auth-file auth.yaml --debug-listen 127.0.0.1:0")
	sh.run(asNobody+"./lkactor run --api-key-file key --lock a -- true", 0, "")
	sh.run(asNobody+"curl -qs --noproxy '*' "+srv.await(`url=(\S+)\n`), 0, "only its own account")
}

func TestMembersOfDifferentAccounts(t *testing.T) {
	sh := newSharedShell(t)
	members := fmt.Sprintf(" --cluster a=%s,b=%s", freeAddress(), freeAddress())
	start := func(flags string) (a, b *process) {
		serve := "./lkactor serve --listen 127.0.0.1:0" + members + flags
		return sh.start(asDaemon + serve + " --id a --data a"), sh.start(asNobody + serve + " --id b --data b")
	}
	a, b := start("")
	a.await("only its own account and root, not user ID 65534; .*certificates.*--all-accounts")
	a.kill()
	b.kill()

	a, _ = start(" --all-accounts")
	sh.run("lkactor run --lock a --server "+a.await(`serves locks on (\S+) `)+" -- true", 0, "")
}

// In a user namespace without a mapping, every account has the overflow ID.
func TestServerWarnsInUnmappedUserNamespace(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	if sh.start("unshare --user true").wait() != 0 {
		t.Skip("needs user namespaces")
	}
	srv := sh.start("unshare --user lkactor serve --memory --listen 127.0.0.1:0")
	srv.await("accounts outside this user namespace")
	sh.run("lkactor run --lock a --server "+srv.await(`serves locks on (\S+) `)+" -- true", 0, "")
}
