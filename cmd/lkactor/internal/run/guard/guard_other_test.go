//go:build unix && (!linux || portableguard)

package guard

import (
	"os/signal"
	"syscall"
	"testing"
	"time"
)

// Lift maxListTime, so that only the time until SIGKILL limits the wait for ps.
func init() { maxListTime = time.Hour }

func TestWholeGroupGetsSIGTERMWithoutPS(t *testing.T) {
	runScenarios(t, []scenario{
		{
			name:   "ps fails",
			setup:  `printf '#!/bin/sh\nexit 1' >ps; chmod +x ps; PATH=$PWD:$PATH`,
			script: `(trap 'echo child; exit' TERM; : >ready; idle) & await ready; left 19m; idle`,
			want:   "child; code 143, lost",
		},
		{
			name:   "ps hangs",
			setup:  `printf '#!/bin/sh\nexec sleep 100' >ps; chmod +x ps; PATH=$PWD:$PATH`,
			script: `trap 'sleep 0.3; exit 7' TERM; left 10m12s; idle`,
			want:   "code 7, lost",
		},
	})
}

func TestLeftoversThatPSMissesMayBeWorking(t *testing.T) {
	ps := func(script string) string {
		return `export LEFTOVER_WAIT=1ms GRACE=100ms; printf '#!/bin/sh\n` + script + `' >ps; chmod +x ps; PATH=$PWD:$PATH`
	}
	runScenarios(t, []scenario{
		{name: "ps fails", setup: ps("exit 1"), script: blocked, want: "code 0, cut short"},
		{name: "ps omits them", setup: ps("echo 1 0 1 init"), script: blocked, want: "code 0, cut short"},
	})
}

// The shell would not notice that the job has stopped, so the guard resumes it.
func TestJobIsResumedAfterCtrlZ(t *testing.T) {
	runScenarios(t, []scenario{{name: "SIGTSTP", script: `kill -TSTP $$; exit 3`, want: "code 3"}})
}

func TestCtrlTDoesNotInterruptTheWait(t *testing.T) {
	defer signal.Reset()
	ctx, signals := CatchSignals(t.Context())
	signals.caught <- syscall.Signal(29)
	if got := signals.Interruption(); got != 0 || ctx.Err() != nil {
		t.Errorf("got %v and the context's error %v, want no interruption", got, ctx.Err())
	}
}

func TestSignalToTheJobsGroupIsNoticed(t *testing.T) {
	const setup = "export SHOW_INTERRUPTED=1"
	runScenarios(t, []scenario{
		{name: "Ctrl-C", setup: setup, script: `supervised; trap 'exit 0' INT; kill -INT 0`, want: "code 0, told to stop"},
		{name: "other signal", setup: setup, script: `supervised; trap : USR2; kill -USR2 0`, want: "code 0"},
		{
			name:   "Ctrl-C after another signal",
			setup:  setup,
			script: `supervised; trap : USR2 INT; kill -USR2 0; for i in 1 2 3 4 5; do sleep 0.2; kill -INT 0; done`,
			want:   "code 0, told to stop",
		},
		{name: "only to the main process", setup: setup, script: `supervised; trap : INT; kill -INT $$`, want: "code 0"},
	})
}
