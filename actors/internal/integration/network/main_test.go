//go:build linux && integration

package network

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/testutil/envtest"
)

const (
	repository = "../../../.."
	// testTimeout limits the wait for something that must happen.
	testTimeout = time.Minute
)

var (
	jobsFlag      = flag.Int("jobs", 3, "jobs of each kind, or with each TTL")
	lossFlag      = flag.Float64("loss", 0, "share of the packets to drop at random in a distant failover, such as 0.01")
	memberRTTFlag = flag.Duration("member-rtt", 0, "round trip between members in a distant failover")
	rttFlag       = flag.String("rtt", "", "comma-separated round trips from jobs to members in a distant failover")
	ttlFlag       = flag.String("ttl", "", "comma-separated TTLs that TestSafeTTL compares")
	runsFlag      = flag.Int("runs", 1, "failovers for each round trip in TestSafeTTL")
)

// lkactor is the path of the program.
var lkactor string

func TestMain(m *testing.M) {
	run := func() error { return runTests(m) }
	if len(os.Args) == 3 && os.Args[1] == goJobArgument {
		run = func() error { return runGoJob(os.Args[2]) }
	}
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func runTests(m *testing.M) error {
	dir, err := os.MkdirTemp("", "lkactor")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	lkactor = filepath.Join(dir, "lkactor")
	build := exec.Command("go", "build", "-C", repository, "-o", lkactor, "./cmd/lkactor")
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("go build: %w\n%s", err, out)
	}
	envtest.Clear()

	// The tests mostly wait, so several can share a core. With more than this on two slow cores, a
	// member takes seconds to start, and jobs lose their leases.
	_ = flag.Set("test.parallel", "8")
	if code := m.Run(); code != 0 {
		return fmt.Errorf("exit code %d", code)
	}
	return nil
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// await fails the test unless try succeeds within testTimeout.
func await(t *testing.T, try func() error) {
	t.Helper()
	deadline := time.Now().Add(testTimeout)
	for err := try(); err != nil; err = try() {
		if time.Now().After(deadline) {
			t.Fatalf("after %v: %v", testTimeout, err)
		}
		time.Sleep(200 * time.Millisecond)
	}
}
