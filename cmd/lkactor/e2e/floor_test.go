//go:build linux

package e2e

import (
	"strconv"
	"testing"
)

func TestServerWithoutItsStateRepeatsNoToken(t *testing.T) {
	t.Parallel()
	sh := newDefaultShell(t)
	var previous int64
	for _, flags := range []string{"--memory", "--memory", "--data first", "--data second"} {
		server, _ := sh.serve(flags)
		token, err := strconv.ParseInt(sh.run("lkactor run --lock a -- printenv LKACTOR_TOKEN", 0, `^(\d+)\n`), 10, 64)
		check(t, err)
		if token <= previous {
			t.Errorf("with %s, token %d follows token %d", flags, token, previous)
		}
		previous = token
		server.stop()
	}
}

func TestTokensStartAtOneOnRequest(t *testing.T) {
	t.Parallel()
	sh := newDefaultShell(t)
	sh.serve("--token-floor 0")
	sh.run("lkactor run --lock a -- printenv LKACTOR_TOKEN", 0, "^1\n")
}
