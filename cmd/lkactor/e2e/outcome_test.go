//go:build linux && integration

package e2e

import (
	"syscall"
	"testing"
)

// These are the rows of docs/reference/outcomes.md. A command cannot add a lock to its job, so it
// is never interrupted as a deadlock victim.
func TestOutcomesOfRun(t *testing.T) {
	const run = "lkactor run --lock a "
	const locked = `^lkactor: "a" is locked\n.*\n$`
	for name, test := range map[string]func(*shell){
		"ran":    func(sh *shell) { sh.run(run+"-- echo ran", 0, "^ran\n$") },
		"failed": func(sh *shell) { sh.run(run+"-- sh -c 'echo ran; exit 3'", 3, "^ran\n$") },
		"skipped": func(sh *shell) {
			sh.run(run+"--once v -- true", 0, "^$")
			sh.run(run+"--once v -- echo ran", 0, "^lkactor: .*skipped, already done.*\n$")
		},
		"replaced": func(sh *shell) {
			sh.run(run+"--latest 2 -- true", 0, "^$")
			sh.run(run+"--latest 1 -- echo ran", 75, "^lkactor: .*version 2.*\n$")
		},
		"locked": func(sh *shell) {
			sh.holder("--lock a")
			sh.run(run+"--wait 0s -- echo ran", 75, locked)
		},
		"wait elapsed": func(sh *shell) {
			sh.holder("--lock a")
			sh.run(run+"--wait 10ms -- echo ran", 75, locked)
		},
		"canceled while waiting": func(sh *shell) {
			sh.holder("--lock a")
			job := sh.waiter("job", "--lock a")
			job.signal(syscall.SIGTERM)
			job.exits(128+int(syscall.SIGTERM), "^$")
		},
		"lost": func(sh *shell) {
			job := sh.holder("--lock a")
			sh.run("lkactor revoke --force --token 1 a", 0, "")
			job.finish(79, "revoked")
		},
		"not recorded": func(sh *shell) {
			job := sh.start(run + `--once v -- sh -c 'trap "exit 0" TERM; echo started; sleep 1000 & wait'`)
			job.await("started")
			job.signal(syscall.SIGTERM)
			job.exits(130, "could not be recorded")
		},
	} {
		t.Run(name, func(t *testing.T) {
			sh, _ := newServer(t)
			test(sh)
		})
	}
}
