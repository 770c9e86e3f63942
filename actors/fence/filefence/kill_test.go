//go:build unix && integration

package filefence

import (
	"fmt"
	"log"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"syscall"
	"testing"
)

// childEnv makes the test binary run publishAndDie with the arguments ROOT KIND STEP.
const childEnv = "FILEFENCE_TEST_CHILD"

func TestMain(m *testing.M) {
	if os.Getenv(childEnv) != "" {
		step, _ := strconv.Atoi(os.Args[3])
		publishAndDie(os.Args[1], os.Args[2], step)
		return
	}
	m.Run()
}

// publishAndDie publishes with token 72, and kills the process before the given disk operation.
func publishAndDie(root, kindName string, step int) {
	disk := crashAt(step, func() error {
		_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
		select {} // until the signal arrives
	})
	i := slices.IndexFunc(kinds, func(k kind) bool { return k.name == kindName })
	if err := kinds[i].publish(&Publisher{root: root, disk: disk}, 72, "deep/out", "new"); err != nil {
		log.Fatal(err)
	}
}

// A killed process leaves the old or the new output. Its successor is not blocked, and cleans up.
func TestKillAtEveryStep(t *testing.T) {
	forEachKind(t, func(t *testing.T, k kind) {
		step := 0
		for killed := true; killed && !t.Failed(); step++ {
			p := newPublisher(t)
			check(t, k.publish(p, 71, "deep/out", "old"))
			killed = runChild(t, p.root, k.name, fmt.Sprint(step))

			token, err := fileStore{p}.Accepted(t.Context(), "s")
			check(t, err)
			got := content(t, p.root, "deep/out")
			validOld := got == "old" && (token == 71 || token == 72)
			validNew := got == "new" && token == 72
			valid := validNew || (killed && validOld)
			if !valid {
				t.Errorf("step %d: found %q with token %d", step, got, token)
			}

			check(t, k.publish(p, 73, "deep/out", "successor"))
			wantState(t, p, "deep/out", "successor", 73)
			wantNoTemporaryFiles(t, p)
		}
		if step < 8 {
			t.Errorf("stopped after only %d steps", step)
		}
	})
}

// runChild runs publishAndDie in a child process and reports whether it was killed.
func runChild(t *testing.T, args ...string) (killed bool) {
	cmd := exec.Command(os.Args[0], args...)
	cmd.Env = append(os.Environ(), childEnv+"=1")
	out, err := cmd.CombinedOutput()
	if err == nil {
		return false
	}
	if cmd.ProcessState == nil || cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL {
		t.Fatalf("child %q: %v\n%s", args, err, out)
	}
	return true
}
