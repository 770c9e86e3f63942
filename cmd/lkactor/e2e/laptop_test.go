//go:build linux && integration

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

func TestForgottenServer(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	// In a network namespace of its own, the default address is certain to be unused.
	const offline = `unshare -rn sh -c 'ip link set lo up && exec lkactor "$@"' - `
	const advice = `\nStart a server with 'lkactor serve', or set --server or LKACTOR_SERVER`
	for _, command := range []string{"locks%s", "cluster status%s", "explain%s", "run%s --lock a true"} {
		// On a busy machine, the timeout can pass before the first connection is refused.
		sh.await(offline+fmt.Sprintf(command, " --connect-timeout 2s")+" || echo exit $?", advice+`(?s).*exit 69`)
	}
	sh.run(offline+"locks --connect-timeout 2s --server 127.0.0.1:7411,127.0.0.1:7412", 69, "a majority of the members")
}

func TestGuideNoticesAJobThatAlwaysFails(t *testing.T) {
	sh, _ := newServer(t)
	guide, err := os.ReadFile("../../../docs/guides/monitoring.md")
	check(t, err)
	const fixedDate = "date() { echo 2026-03-01; }; "
	probe := fixedDate + regexp.MustCompile("lkactor once list [^`]*").FindString(string(guide))
	const job = "lkactor run --lock reports/nightly --once report-"
	sh.run(job+"2026-02-28 -- true", 0, "")
	sh.run(job+"2026-03-01 -- false", 1, "")
	sh.run(probe, 1, "")
	sh.run(job+"2026-03-01 -- true", 0, "")
	sh.run(probe, 0, "")
}

func TestZoneNeedsNoZoneFiles(t *testing.T) {
	t.Parallel()
	history, err := filepath.Abs("../../../docs/examples/incidents/history")
	check(t, err)
	sh := newShell(t)
	sh.env = append(sh.env, "HISTORY="+history, "GOROOT=/nonexistent", "ZONEINFO=")
	sh.write("explain", `if [ -d /usr/share/zoneinfo ]; then mount -t tmpfs none /usr/share/zoneinfo; fi
		lkactor explain "$HISTORY" --zone Europe/Berlin`)
	sh.run("unshare -rm sh -e explain", 0, `2026-03-01T04:00:01.000\+01:00`)
}

// A browser hashes a script after it has turned CRLF into LF, so it would refuse that of a
// timeline.
func TestCheckoutOnWindowsKeepsLineEndings(t *testing.T) {
	t.Parallel()
	repo, err := filepath.Abs("../../..")
	check(t, err)
	sh := newShell(t)
	sh.env = append(sh.env, "REPO="+repo)
	sh.run(`git init -q . && cp "$REPO/.gitattributes" "$REPO/cmd/lkactor/internal/incident/timeline/page/timeline.js" .
		git add . && git -c core.autocrlf=true checkout-index --all --prefix=windows/
		cmp timeline.js windows/timeline.js`, 0, "")
}
