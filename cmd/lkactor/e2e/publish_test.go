//go:build linux && integration

package e2e

import (
	"regexp"
	"testing"
)

// testPublishing checks the behavior that all destinations share. It publishes below base; read
// returns the content of the file at a location, or "" if there is none.
func testPublishing(sh *shell, base string, read func(location string) string) {
	const (
		line = `^(.+)\n$`
		job  = "lkactor run --lock daily -- "
	)
	want := func(location, content string) {
		sh.t.Helper()
		if got := read(location); got != content {
			sh.t.Errorf("%s contains %q, want %q", location, got, content)
		}
	}
	sh.env = append(sh.env, "BASE="+base, "DEST="+base+"/daily")
	sh.run("mkdir -p dir/sub; printf one > a.csv; printf two > dir/sub/b.csv", 0, "")
	sh.run("lkactor resolve $DEST", 1, "nothing has been published")

	first := sh.run(job+"sh -c 'export -p > old.env; lkactor publish a.csv $DEST'", 0, `^(.+/a\.csv)\n$`)
	current := sh.run("lkactor resolve $DEST", 0, line)
	want(current, "one")

	// With equal tokens the last publication wins.
	sh.run(". ./old.env; lkactor publish --keep 2 --grace 0s dir/ $DEST/", 0, line)
	current = sh.run("lkactor resolve $DEST", 0, line)
	want(current+"/sub/b.csv", "two")
	want(first, "one")

	sh.run("rm -f $DEST", 0, "") // a file does not replace a local directory
	second := sh.run(job+"lkactor publish --keep 1 a.csv $DEST", 0, line)
	want(first, "one") // within the default grace period
	sh.run(". ./old.env; lkactor publish --keep 1 --grace 0s dir $DEST", 79,
		`^lkactor: \S+: stale token 1: the store has accepted token 2 for "daily"\n$`)
	sh.run("lkactor run --lock other -- lkactor publish dir $DEST", 78, `another lock.*"daily", not "other"`)
	sh.run("lkactor resolve --json $DEST", 0,
		`^{"location":"`+regexp.QuoteMeta(second)+`","scope":"daily","token":"2"}\n$`)

	third := sh.run(job+"lkactor publish --keep 2 --grace 0s dir $DEST", 0, line)
	want(first, "")
	want(second, "one")
	sh.run(job+"lkactor publish a.csv "+third+"/nested", 64, "choose another destination")
	sh.run("lkactor run --lock a --semaphore gpu=2 -- lkactor publish --lock gpu --json dir $BASE/gpu", 0,
		`"scope":"gpu#0","token":"1"`)
}

func TestPublishLocal(t *testing.T) {
	sh, _ := newServer(t)
	testPublishing(sh, sh.dir, func(path string) string {
		return sh.run("cat "+path+" 2>/dev/null || true", 0, ".*")
	})
	sh.run("chmod 700 a.csv; ln -s a.csv link; lkactor run --lock a -- lkactor publish link out; ls -lL out",
		0, "/link\n-rwx------")
	sh.run("lkactor resolve link", 1, "nothing has been published")
}
