//go:build unix

package guard

import (
	"os/exec"
	"strings"
	"testing"
)

// afterMain waits until the guard has reaped the job's main process.
const afterMain = `while kill -0 $$ 2>/dev/null; do sleep 0.01; done; `

// blocked starts a leftover, cat, that never ends by itself.
const blocked = `mkfifo never; cat <>never & `

// setsid runs a command in a new Unix session, and setpgid in a new process group. macOS has
// neither command.
const (
	setsid  = `perl -MPOSIX -e 'setsid; exec @ARGV' `
	setpgid = `perl -e 'setpgrp; exec @ARGV' `
)

func needPerl(t *testing.T) {
	if _, err := exec.LookPath("perl"); err != nil {
		t.Skip("perl is not installed")
	}
}

func TestGuardWaitsForLeftoversThatWork(t *testing.T) {
	const patient = "export LEFTOVER_WAIT=1h"
	runScenarios(t, []scenario{
		{name: "finished", setup: patient, script: `(sleep 2.5 && echo end) &`, want: "end; code 0"},
		{name: "no lease", setup: patient + " GRACE=1s", script: `(sleep 2.5; echo end) &`, want: "end; code 0"},
		{
			name:   "successors",
			setup:  patient,
			script: `hop() { sleep 0.1; if [ $1 = 0 ]; then echo end; else hop $(($1 - 1)) & fi; }; hop 25`,
			want:   "end; code 0",
		},
		{name: "unfinished", setup: "export LEFTOVER_WAIT=2s", script: blocked, want: "code 0, cut short"},
		{name: "declared idle", script: blocked, want: "code 0"},
		{name: "failed job", setup: patient, script: blocked + "exit 3", want: "code 3"},
		{name: "orphaned sleep", setup: patient, script: `sleep 1000 &`, want: "code 0"},
		{
			name:   "sleep that holds a logger's pipe",
			setup:  patient,
			script: `{ trap '' TERM; sleep 1000 & } | (cat; echo flushed) &`,
			want:   "flushed; code 0",
		},
	})
}

func TestSignalOrLossEndsTheWaitForLeftovers(t *testing.T) {
	const patient = "export LEFTOVER_WAIT=1h"
	// The leftover acts after the guard has begun to wait.
	leftover := func(action string) string {
		return `mkfifo never; (` + afterMain + `sleep 1.2; ` + action + `; read line <>never) & `
	}
	runScenarios(t, []scenario{
		{name: "SIGTERM", setup: patient, script: leftover("kill $WRAPPER"), want: "code 0, cut short"},
		{name: "SIGINT", setup: patient, script: leftover("kill -INT $WRAPPER"), want: "code 0, interrupt, cut short"},
		{
			name:   "signal that ends the leftover too",
			setup:  patient,
			script: leftover("kill $WRAPPER; await signaled; exit"),
			want:   "code 0, cut short",
		},
		{
			name:   "other signal",
			setup:  patient,
			script: leftover("kill -USR1 $WRAPPER; sleep 2; echo end; exit"),
			want:   "end; code 0",
		},
		{name: "expiring lease", setup: patient, script: leftover("left 19m"), want: "code 0, lost"},
		{name: "lost locks", setup: patient + " GRACE=1h", script: leftover(": >lost"), want: "code 0, lost"},
		{
			name:   "signal before the exit",
			setup:  patient,
			script: blocked + `trap 'exit 0' TERM; kill $WRAPPER; idle`,
			want:   "code 0, cut short",
		},
	})
}

func TestDaemonIsNotAwaited(t *testing.T) {
	needPerl(t)
	// The portable guard may not find the daemon, so the daemon also ends with the wrapper.
	const daemon = setsid + `sh -c ': >ready; while kill -0 $WRAPPER; do sleep 0.05; done' >/dev/null 2>&1 & `
	runScenarios(t, []scenario{
		{name: "alone", setup: "export LEFTOVER_WAIT=1h", script: daemon + "await ready", want: "code 0"},
		{
			name:   "needed by a worker",
			setup:  "export LEFTOVER_WAIT=1h",
			script: daemon + `daemon=$!; await ready; (sleep 2.5; kill -0 $daemon && echo alive) &`,
			want:   "alive; code 0",
		},
		{
			name:  "signal after the work",
			setup: "export LEFTOVER_WAIT=1h",
			script: setsid + `sh -c 'trap "kill $WRAPPER" TERM; : >ready; ` +
				`while [ ! -e signaled ] && kill -0 $WRAPPER; do sleep 0.05; done' >/dev/null 2>&1 & await ready`,
			want: "code 0",
		},
	})
}

// timeout(1) starts a process group of its own.
func TestOtherProcessGroupsBelongToTheJob(t *testing.T) {
	needPerl(t)
	const child = setpgid + `sh -c 'trap "$0" TERM; : >ready; for i in 1 2 3 4 5; do sleep 4 & wait; done; echo survived' `
	runScenarios(t, []scenario{
		{name: "SIGTERM", script: child + `'echo TERM; exit' & await ready; left 19m; wait`, want: "TERM; code 143, lost"},
		{
			name:   "daemon with a parent",
			script: strings.Replace(child, setpgid, setsid, 1) + `'echo TERM; exit' & await ready; left 19m; wait`,
			want:   "TERM; code 143, lost",
		},
		{name: "SIGKILL", script: child + `'' & await ready; left 9m; wait`, want: "code 137, lost"},
		{name: "orphan", script: `(` + child + `'' &); await ready; left 9m; idle`, want: "code 137, lost"},
		{name: "killed guard", script: child + `'' & await ready; supervised; kill -KILL $PPID; idle`, want: "code 137"},
		{
			name:   "leftover",
			setup:  "export LEFTOVER_WAIT=1h",
			script: setpgid + `sh -c ': >ready; sleep 2.5; echo end' & await ready`,
			want:   "end; code 0",
		},
	})
}
