//go:build linux && integration

package e2e

import "testing"

func TestDemo(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	piped := sh.start("lkactor demo")
	terminal := newShell(t)
	got := terminal.converse(`trap : INT; lkactor demo; echo got exit$?`, "until Ctrl-C", "\x03")
	if got != "got exit0" {
		t.Errorf("on a terminal: %s", got)
	}
	piped.exits(0, `(?s)^The console is at http://127\S+\n.*waits for reports/daily at position .*`+
		`token 1: rejected as stale.*payroll +is the deadlock victim.*holds slot \d of gpus with token 4.*is done\n$`)
	sh.run("ls -A", 0, "^$")
}
