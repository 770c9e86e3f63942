//go:build linux

package e2e

import "testing"

func TestLongLogShowsProgressUntilInterrupted(t *testing.T) {
	for _, command := range []string{"replay >/dev/null", "explain --problems -", "check -"} {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			newShell(t).converse(`trap : INT; yes '{"op":["read",0,"L","k"],"result":null}' | lkactor `+command+"; echo status $?",
				`reading the log, at operation [\d,]+`, "\x03",
				`(?s)\d(\^C)?\r\x1b\[K([^r].*)?status 130`, "")
		})
	}
}
