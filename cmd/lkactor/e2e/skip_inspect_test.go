//go:build linux && integration

package e2e

import "testing"

func TestCommandsShowVersionsAndValues(t *testing.T) {
	sh, _ := newServer(t)
	sh.run("lkactor run --lock L --latest 2 --once monday -- true", 0, "")
	sh.run("lkactor run --lock L --name daily --once monday -- true", 0, "")
	sh.run("lkactor run --lock L --name v1 --latest 1 --conflict-exit-code 0 -- true", 0, "")
	sh.holder("--lock L --latest 5")
	sh.run("lkactor locks", 0, `EXPIRES IN +VERSION\nL +held .* 5\n`)
	replaced := sh.waiter("v6", "--lock L --latest 6")
	sh.waiter("v7", "--lock L --latest 7 --once 'a\u202e'")
	replaced.wait()

	sh.run("lkactor locks", 0, `VERSION +VALUE\nL +held .* 5 +-\nL +waiting .* 7 +"a\\u202e"\n`)
	sh.run("lkactor why v6", 1, "run: lkactor explain --session v6\n")
	sh.run("lkactor why --lock 'a b'", 1, "run: lkactor explain --lock 'a b'\n")

	watch := sh.start("lkactor watch --after 0 L")
	watch.await(`lease-ended .*\n.* withdrawn .*session=daily.* \(skipped, already done for monday\)\n` +
		`.* withdrawn .* version=1 .*\(replaced by version 2, which the lock has recorded\)\n`)
	watch.await(`version=7 value="a\\u202e"\n.*session=v6.* \(replaced by version 7 of v7@`)
	sh.start("lkactor watch --after 0 --json").await(`EVENT_TYPE_QUEUED.*CAUSE_DONE`)
}
