//go:build linux

package e2e

import (
	"strings"
	"testing"
)

func TestServerRefusesAnotherDirectoryByAccident(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	address := freeAddress()
	sh.env = append(sh.env, "XDG_STATE_HOME=", "HOME="+sh.dir, "LKACTOR_LISTEN="+address, "LKACTOR_SERVER="+address)
	sh.run("mkdir a b; ln -s a link", 0, "")
	start := func(dir, flags string) *process {
		return sh.startScript("cd " + dir + "; exec lkactor serve " + flags)
	}
	serves := func(dir, flags, script string) {
		t.Helper()
		p := start(dir, flags)
		p.await("serves locks")
		sh.run(script, 0, "")
		p.stop()
	}
	refuses := func(dir, flags, last, other string) {
		t.Helper()
		start(dir, flags).exits(78, `continue with --data .+/`+last+`'?, .* --data .+/`+other)
	}
	const once = "lkactor run --lock L --once today -- "

	serves("a", "", once+"true")
	refuses("b", "", "a/lkactor.data", "b/lkactor.data")
	refuses("b", "--data lkactor.data", "a/lkactor.data", "b/lkactor.data")
	if port, ok := strings.CutPrefix(address, "127.0.0.1:"); ok {
		refuses("b", "--listen localhost:"+port, "a/lkactor.data", "b/lkactor.data")
	}
	refuses("b", "--data .", "a/lkactor.data", "b")
	sh.run("test ! -e b/lkactor.data", 0, "")

	// Neither another address nor a server in memory affects what is remembered.
	serves("b", "--listen "+freeAddress(), "true")
	serves("b", "--memory", "true")
	refuses("b", "", "a/lkactor.data", "b/lkactor.data")
	serves("link", "", once+"false")

	// A deployment points the link at the next release.
	sh.run("rm link; ln -s b link", 0, "")
	refuses("link", "", "a/lkactor.data", "b/lkactor.data")

	// After a deliberate move, the first directory is out of date.
	serves("a", "--data other", "true")
	refuses("a", "", "a/other", "a/lkactor.data")
	serves("b", `--data "$PWD/other"`, "true")
	sh.run("rm -r b/other", 0, "")
	serves("a", "", once+"false")
}
