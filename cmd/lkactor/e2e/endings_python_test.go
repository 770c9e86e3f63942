//go:build linux && integration

package e2e

import (
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"
)

func TestEndingsInPython(t *testing.T) {
	var clients []endingClient
	for _, block := range []string{"lock", "session"} {
		clients = append(clients, endingClient{
			name:    "Python " + block,
			applies: func(e ending) bool { return e.python != "-" },
			start:   func(tr *trial) runningJob { return startPython(tr, block) },
		})
	}
	testEndings(t, clients)
}

type pythonJob struct{ processJob }

func startPython(tr *trial, block string) runningJob {
	flags := fmt.Sprintf("--server %s --name %s --ttl %v --block %s --work '%s'",
		tr.link.address, tr.name, tr.ttl.Seconds(), block, tr.work)
	if tr.once {
		flags += " --once " + onceValue
	}
	if tr.noWait || tr.wait != 0 {
		flags += fmt.Sprint(" --timeout ", tr.wait.Seconds())
	}
	if tr.latest != 0 {
		flags += fmt.Sprint(" --latest ", tr.latest)
	}
	source, err := filepath.Abs("../../../actors/client/python")
	check(tr.t, err)
	program, err := filepath.Abs("testdata/ending.py")
	check(tr.t, err)
	sh := newShell(tr.t)
	sh.env = append(sh.env, "PYTHONPATH="+source, "PROGRAM="+program)
	// Compiling the client would take most of each job's time.
	sh.env = append(sh.env, "PYTHONDONTWRITEBYTECODE=", "PYTHONPYCACHEPREFIX="+tr.cacheDir)
	return pythonJob{processJob{tr, sh.start(`python3 -S -u "$PROGRAM" ` + flags)}}
}

func (j pythonJob) awaitLoss() {
	_, err := io.WriteString(j.stdin, "await the loss\n")
	check(j.trial.t, err)
	j.await("(?m)^lost$")
}

func (j pythonJob) finish() {
	j.exit()
	j.expect("exception", j.await(`(?m)^raised (\S+)$`), j.python)
	output := j.out.String()
	if _, started, ok := strings.Cut(output, "started: "); ok {
		j.expect("started", strings.HasPrefix(started, "True"), j.begins())
	}
	if j.python == "SystemExit(1)" {
		j.expect("explains its exit code", strings.Contains(output, j.name), true)
	}
}
