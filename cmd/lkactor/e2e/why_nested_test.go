//go:build linux && integration

package e2e

import "testing"

func TestWhyFollowsANestedRun(t *testing.T) {
	sh, _ := newServer(t)
	sh.holder("--lock tables --name vacuum")
	sh.start("lkactor run --lock staging --name outer -- lkactor run --lock tables --name inner -- true")
	sh.await("lkactor locks tables", `waiting .*inner`)
	sh.start("lkactor run --lock staging --name third -- true")
	sh.await("lkactor locks staging", `waiting .*third`)

	for _, name := range []string{"third", "staging", "outer"} {
		sh.run("lkactor why "+name, 0, `(?s)^blocked by vacuum@.*revoke --token \d+ tables\n.*its nested job inner@`)
	}
	sh.run("lkactor why", 0, `^BLOCKED .*\n2 +vacuum .*\n$`)
	sh.run("lkactor why vacuum", 0, `also waiting behind vacuum:\n  third@`)
}
