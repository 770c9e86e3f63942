//go:build linux

package e2e

import "testing"

// The guard for macOS must pass these tests too.

func TestTerminalCtrlCIsNotRecorded(t *testing.T) {
	sh, _ := newServer(t)
	sh.write("job", `trap 'exit 0' INT; sleep 0.5; echo started; while :; do sleep 0.05; done`)
	const run = "lkactor run --lock a --once v -- "
	got := sh.converse("trap : INT; "+run+"sh job; echo got $?; "+run+"echo got again", "started", "\x03")
	if want := "got 130, got again"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestTerminalCtrlCEndsTheWaitForLeftovers(t *testing.T) {
	sh, _ := newServer(t)
	sh.write("job", `(while kill -0 $$ 2>/dev/null; do sleep 0.01; done; sleep 0.5; echo waiting; sleep 1000; :) &`)
	const run = "lkactor run --lock a --once v -- "
	got := sh.converse("trap : INT; "+run+"sh job; echo got $?; "+run+"echo got again",
		"waiting", "\x03", "a signal ended the wait", "")
	if want := "got 130, got again"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// Ctrl-C ends the script, but does not reach the process group of timeout.
func TestTerminalCtrlCStopsOtherProcessGroups(t *testing.T) {
	sh, _ := newServer(t)
	sh.write("job", `timeout 100 sh -c 'echo $$ >pid; sleep 3; echo started; exec sleep 100' & wait`)
	got := sh.converse(`trap : INT; lkactor guard -- sh job; kill -0 $(cat pid) || echo got stopped`, "started", "\x03")
	if want := "got stopped"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
