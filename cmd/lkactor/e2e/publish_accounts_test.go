//go:build linux && integration

package e2e

import (
	"fmt"
	"testing"
)

// asMember returns the prefix that runs a command under an account with one supplementary group.
func asMember(uid, group int) string {
	return fmt.Sprintf("setpriv --reuid=%[1]d --regid=%[1]d --groups=%d ", uid, group)
}

// publishAs publishes a new directory as parent/out under umask 002, and prunes earlier versions.
func publishAs(account string, token int) string {
	return fmt.Sprintf(`%ssh -ec 'umask 002; mkdir -p %[2]d/sub; echo %[2]d >%[2]d/sub/file
		LKACTOR_SCOPE=s LKACTOR_TOKEN=%[2]d ./lkactor publish --keep 1 --grace 0s %[2]d parent/out'`, account, token)
}

// wantReadOnly checks that account can read the version with the given token, that it can write to
// nothing in parent, and that no other version remains.
func wantReadOnly(sh *shell, account string, token int) {
	sh.t.Helper()
	sh.run(account+`sh -ec 'cat "$(./lkactor resolve parent/out)/sub/file"; find parent ! -type l -writable'`,
		0, fmt.Sprintf(`^%d\n$`, token))
	sh.run("find parent -name file | wc -l", 0, `^1\n$`)
}

func TestReadersCannotChangePublication(t *testing.T) {
	sh := newSharedShell(t)
	publisher, reader := asMember(5001, 5001), asMember(5002, 6000)
	sh.run("install -d -o 5001 -g 6000 -m 2750 parent", 0, "")
	for token := 1; token <= 2; token++ {
		sh.run(publishAs(publisher, token), 0, "")
		wantReadOnly(sh, reader, token)
	}
}

func TestGroupSharesPublicationUntilItIsStopped(t *testing.T) {
	sh := newSharedShell(t)
	owner, member := asMember(5001, 5001), asMember(5002, 6000)
	sh.run("install -d -o 5001 -g 6000 -m 2775 parent", 0, "")
	sh.run(publishAs(member, 1), 0, "")
	sh.run(publishAs(asMember(5003, 6000), 2), 0, "")
	wantReadOnly(sh, asNobody, 2)

	advice := sh.run("./lkactor publish --help", 0, "chmod go-w [^']*")
	sh.run("rm -r parent/out parent/.fence", 0, "")
	sh.run(publishAs(owner, 3), 0, "")
	sh.run("cd parent && "+advice, 0, "")
	wantReadOnly(sh, member, 3)
	sh.run(publishAs(owner, 4), 0, "")
	wantReadOnly(sh, member, 4)
	sh.run("find parent ! -group 6000", 0, "^$")
}
