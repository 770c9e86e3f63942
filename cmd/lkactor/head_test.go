//go:build linux

package main

import (
	"fmt"
	"strings"
	"testing"
)

// Like other filters, the log commands die silently of SIGPIPE when their reader exits.
func TestClosedPipe(t *testing.T) {
	sh := newShell(t)
	var log strings.Builder
	for i := range 20_000 { // far more output than a pipe holds
		fmt.Fprintf(&log, "[\"acquire\",%d,\"job%d\",\"L\",60]\n", i, i)
	}
	sh.write("log.ndjson", log.String())
	for _, name := range []string{"explain", "replay"} {
		sh.run("lkactor "+name+` log.ndjson | head -1 >/dev/null; echo "${PIPESTATUS[0]}"`, 0, "^141\n$")
	}
}
