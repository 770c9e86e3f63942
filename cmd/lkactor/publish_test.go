//go:build linux

package main

import (
	"regexp"
	"strings"
	"testing"
)

// testPublishing checks the behavior that all destinations share. It publishes below base; read
// returns the content of the file at a location, or "" if there is none.
func testPublishing(sh *shell, base string, read func(location string) string) {
	const line, job = `^(.+)\n$`, "lkactor run --lock daily -- "
	want := func(location, content string) {
		sh.t.Helper()
		if got := read(location); got != content {
			sh.t.Errorf("%s contains %q, want %q", location, got, content)
		}
	}
	sh.env = append(sh.env, "BASE="+base, "DEST="+base+"/daily")
	sh.run("mkdir -p dir/sub; printf one > a.csv; printf two > dir/sub/b.csv", 0, "")
	sh.run("lkactor resolve $DEST", 1, "nothing has been published")

	first := sh.run(job+"bash -c 'export -p > old.env; lkactor publish a.csv $DEST'", 0, `^(.+/a\.csv)\n$`)
	want(sh.run("lkactor resolve $DEST", 0, line), "one")

	// With equal tokens the last publication wins, and nothing is pruned.
	sh.run(". ./old.env; lkactor publish --keep 1 --grace 0s dir/ $DEST/", 0, line)
	want(sh.run("lkactor resolve $DEST", 0, line)+"/sub/b.csv", "two")
	want(first, "one")

	second := sh.run(job+"lkactor publish --keep 1 a.csv $DEST", 0, line)
	want(first, "one") // within the default grace period
	sh.run(". ./old.env; lkactor publish --keep 1 --grace 0s dir $DEST", 79, `stale token 1: .*"daily".* token 2\n$`)
	sh.run("lkactor run --lock other -- lkactor publish dir $DEST", 78, `another lock.*"daily", not "other"`)
	sh.run("lkactor resolve --json $DEST", 0,
		`^{"location":"`+regexp.QuoteMeta(second)+`","scope":"daily","token":"2"}\n$`)

	third := sh.run(job+"lkactor publish --keep 2 --grace 0s dir $DEST", 0, line)
	want(first, "")
	want(second, "one")
	sh.run(job+"lkactor publish a.csv "+third+"/nested", 64, "choose another destination")
	sh.run("lkactor run --lock a --lock gpu --limit 2 -- lkactor publish --lock gpu --json dir $BASE/gpu", 0,
		`"scope":"gpu#0","token":"1"`)
}

func TestPublishLocal(t *testing.T) {
	sh, _ := newServer(t)
	testPublishing(sh, sh.dir, func(path string) string {
		return sh.run("cat "+path+" 2>/dev/null || true", 0, ".*")
	})
	sh.run("chmod 700 a.csv; ln -s a.csv link; lkactor run --lock a -- lkactor publish link out; stat -Lc %a out",
		0, "/link\n700\n$")
	sh.run("lkactor resolve link", 1, "nothing has been published")
}

func TestPublishResolvesParentPhysically(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	sh.env = append(sh.env, "LKACTOR_SCOPE=a", "LKACTOR_TOKEN=1")
	sh.run("mkdir -p releases/5; ln -s releases/5 current; touch releases/5/file", 0, "")
	sh.run("LKACTOR_TOKEN=2 lkactor publish current/file releases/daily", 0, "")
	sh.run("lkactor publish current/file current/../daily", 79, "stale token 1")
	sh.run("cd current; lkactor publish file ../daily", 79, "stale token 1")
	sh.run("cd current; lkactor resolve ../daily", 0, `/releases/\.fence/`)
}

func TestPublishReplacesOnlyFilesAndItsOwnLinks(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	sh.env = append(sh.env, "LKACTOR_SCOPE=a", "LKACTOR_TOKEN=1")
	sh.run("touch file out; lkactor publish file out; lkactor publish file out", 0, "")
	sh.run("mkdir dir; mkfifo pipe; ln -s dir link; ln -s missing dangling; cp -P out pinned", 0, "")
	for _, dest := range []string{"dir", "pipe", "link", "link/", "dangling", "pinned"} {
		sh.run("lkactor publish file "+dest, 78, "move it away")
	}
}

func TestPublishRejectsBadInput(t *testing.T) {
	sh, _ := newServer(t)
	sh.run(`mkdir -p empty/sub link pipe control binary
		touch file control/$'a\nb' binary/$'\xff'; ln -s ../file link/a; mkfifo pipe/a`, 0, "")
	const publish = "LKACTOR_SCOPE=a LKACTOR_TOKEN=1 lkactor publish "
	for _, c := range []struct {
		script string
		code   int
		want   string
	}{
		{"lkactor publish file out", 64, "inside 'lkactor run"},
		{"lkactor run --lock a --lock b -- lkactor publish file out", 64, `"a" "b".*--lock`},
		{"lkactor run --lock a -- lkactor publish --lock b file out", 64, "not among the job's locks"},
		{"lkactor run --lock a --shared -- lkactor publish file out", 64, "shared lease"},
		{"lkactor run --lock b -- env " + publish + "file out", 64, "contradicts"},
		{"LKACTOR_LEASES=[] " + publish + "file out", 64, "LKACTOR_LEASES is invalid"},
		{publish + "--keep 0 file out", 64, "at least 1"},
		{publish + "--grace 1h file out", 64, "requires --keep"},
		{publish + "--keep 1 --grace -1s file out", 64, "negative"},
		{publish + "file gs://bucket/out", 64, "local path or s3://"},
		{publish + "file unmounted/out", 78, "create or mount"},
		{publish + "missing out", 65, "no such file"},
		{publish + "empty out", 65, "no files"},
		{publish + "link out", 65, "symbolic link"},
		{publish + "pipe out", 65, "special file"},
		{publish + "control out", 65, "control characters"},
		{publish + "binary out", 65, "invalid UTF-8"},
	} {
		sh.run(c.script, c.code, c.want)
	}
	sh.run("test ! -e out -a ! -e .fence", 0, "")
}

func TestPublishShowsProgressOnTerminal(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	sh.write("file", strings.Repeat("x", 2048))
	sh.converse("LKACTOR_SCOPE=a LKACTOR_TOKEN=1 lkactor publish file out", `copied 2.0 KiB of 2.0 KiB \(100%\)`, "")
}
