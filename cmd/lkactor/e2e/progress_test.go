//go:build linux

package e2e

import "testing"

func TestLongLogShowsProgressUntilInterrupted(t *testing.T) {
	for _, command := range []string{"replay >/dev/null", "explain --problems -", "check -"} {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			// If Ctrl-C also ended the input, the command could finish before it notices the signal.
			const input = `(trap '' INT; yes '{"op":["read",0,"L","k"],"result":null}' 2>/dev/null)`
			newShell(t).converse("trap : INT; "+input+" | lkactor "+command+"; echo status $?",
				`reading the log, at operation [\d,]+`, "\x03",
				`(?s)\d(\^C)?\r\x1b\[K([^r].*)?status 130`, "")
		})
	}
}
