package e2e

import (
	"flag"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/leasekeeper/lkactor/actors/testutil/envtest"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/command"
)

// TestMain puts the test binary on the PATH under the name lkactor, so that no test has to build
// the program.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "supervise" { // started by lkactor run, under another name
		command.Main()
	}
	testscript.Main(suite{m}, map[string]func(){"lkactor": command.Main})
}

// A suite sets up the test process and runs the tests. The setup does not run in the copies of the
// test binary that act as lkactor.
type suite struct{ m *testing.M }

func (s suite) Run() int {
	// The tests mostly wait for child processes, so the default of one parallel test per CPU is too
	// low.
	_ = flag.Set("test.parallel", "8")

	envtest.Clear()
	systemtest.ShrinkRegistries()
	testdata, err := filepath.Abs("testdata")
	if err != nil {
		log.Fatal(err)
	}
	_ = os.Setenv("CURL_HOME", testdata) // so that curl ignores the user's .curlrc

	// With this variable, a slow test would find reports of long waits in its output.
	_ = os.Unsetenv("CI")

	// If the tests run with a signal ignored, as under nohup, their children would ignore it too.
	// Installing a handler prevents that, because handlers are not inherited.
	for _, sig := range []os.Signal{syscall.SIGHUP, syscall.SIGINT} {
		if signal.Ignored(sig) {
			signal.Notify(make(chan os.Signal, 1), sig)
		}
	}
	return s.m.Run()
}

// Every command pays for package initialization, so large tables and regular expressions must be
// built on first use.
func TestPackageInitIsCheap(t *testing.T) {
	const maxBytes = 4096
	cmd := exec.Command("lkactor", "version")
	// The trace also counts what the runtime allocates meanwhile to start threads and the garbage
	// collector's workers, which depends on the number of cores.
	cmd.Env = append(os.Environ(), "GODEBUG=inittrace=1", "GOMAXPROCS=1", "GOGC=off", "GOMEMLIMIT=off")
	trace, err := cmd.CombinedOutput()
	module := regexp.QuoteMeta("github.com/leasekeeper/lkactor")
	line := regexp.MustCompile(`(?m)^init ` + module + `/(\S+) .* (\d+) bytes`)
	packages := line.FindAllStringSubmatch(string(trace), -1)
	if err != nil || len(packages) == 0 {
		t.Fatalf("got error %v, and no package of this module in the trace:\n%s", err, trace)
	}
	for _, p := range packages {
		name := p[1]
		size, _ := strconv.Atoi(p[2])
		// Generated protobuf code has to register its messages.
		if size > maxBytes && name != "sequencer/pb" {
			t.Errorf("initializing %s allocates %d bytes, want at most %d", name, size, maxBytes)
		}
	}
}
