//go:build linux

// Faults is a black-box test of a three-member cluster.
//
// It injects every kind of fault at least once, and continues for the given duration. Meanwhile Go,
// Python, JSON and "lkactor run" clients compete for locks. The test fails unless
//
//   - the history of every contended exclusive lock is linearizable,
//   - no two jobs held a lock or a semaphore's slot at the same time, unless both shared it,
//   - every deadlock had exactly one victim,
//   - no work with once ran twice without an error, through an outage longer than its TTL,
//   - no job whose session had ended reported success, or was recorded by once,
//   - no job with the default TTL was lost while at most one member had failed, and
//   - every kind of client completed a job during each such failure.
//
// Each member stores its data on a tmpfs in a private mount namespace. That requires root or
// unprivileged user namespaces. The test needs python3 on PATH. It does not simulate power loss.
//
// Usage:
//
//	go run ./bench/faults [-duration 30m] [-fault REGEXP]
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"syscall"
	"time"

	"github.com/leasekeeper/lkactor/bench/internal/harness"
	"github.com/leasekeeper/lkactor/bench/internal/report"
)

// namespaceVariable is set once this program has its own mount namespace.
const namespaceVariable = "FAULTS_UNSHARED"

func main() {
	unshare()
	duration := flag.Duration("duration", time.Minute, "how long to keep injecting faults")
	pattern := flag.String("fault", "", "inject only the faults that match this `regexp`")
	harness.Main(func(ctx context.Context, binary string) (*report.Result, error) {
		return run(ctx, binary, *pattern, *duration)
	})
}

// unshare runs this program again in a new mount namespace. It returns only in the new process.
func unshare() {
	if os.Getenv(namespaceVariable) != "" {
		return
	}
	cmd := harness.Command(context.Background(), "/proc/self/exe")
	cmd.Args = os.Args
	cmd.Env = append(os.Environ(), namespaceVariable+"=1")
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr.Unshareflags = syscall.CLONE_NEWNS
	if os.Getuid() != 0 {
		cmd.SysProcAttr.Cloneflags = syscall.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
	}
	err := cmd.Run()
	if cmd.ProcessState == nil {
		log.Fatalf("creating a mount namespace: %v; run as root or enable user namespaces", err)
	}
	os.Exit(cmd.ProcessState.ExitCode())
}

// run injects the faults that match pattern and checks the history.
func run(ctx context.Context, binary, pattern string, duration time.Duration) (*report.Result, error) {
	re, err := regexp.Compile(pattern)
	if err != nil {
		return nil, fmt.Errorf("-fault: %w", err)
	}
	selected := slices.DeleteFunc(slices.Clone(faults), func(f fault) bool {
		return !re.MatchString(f.name)
	})
	if len(selected) == 0 {
		return nil, fmt.Errorf("-fault: no fault matches %q", pattern)
	}

	t, err := newTestbed(ctx, binary)
	if err != nil {
		return nil, err
	}
	defer t.close()
	stop, err := startWorkload(ctx, binary, t.Cluster, t.history)
	if err != nil {
		return nil, err
	}

	err = t.injectAll(ctx, selected, duration)
	stop()
	elapsed := t.history.now()
	checkErr := t.history.check()
	err = errors.Join(err, checkErr)
	log.Printf("checked the history in %v", (t.history.now() - elapsed).Round(time.Millisecond))

	r := t.history.result()
	verdict := "passed"
	if err != nil {
		verdict = "FAILED"
	}
	r.Setup = fmt.Sprintf("The test ran for %v and %s.", elapsed.Round(time.Second), verdict)
	return r, err
}

// injectAll injects one fault at a time. The first round aims each at the leader. Later rounds
// choose the order, the member and the length at random.
func (t *testbed) injectAll(ctx context.Context, faults []fault, duration time.Duration) error {
	if err := t.history.awaitProgress(ctx); err != nil {
		return err
	}
	for i := 0; i < len(faults) || t.history.now() < duration; i++ {
		leader, err := t.Healthy(ctx)
		if err != nil {
			return err
		}
		if i > 0 && i%len(faults) == 0 {
			rand.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
		}

		f := faults[i%len(faults)]
		target := t.Members[leader]
		length := f.firstLength
		if i >= len(faults) {
			length = min(rand.N(maxFaultLength), duration-t.history.now())
			if rand.N(2) == 0 {
				target = t.other(target)
			}
		}
		log.Printf("%s: member %s; the leader is %s", f.name, target.Name, t.Members[leader].Name)
		if err := t.inject(ctx, f, target, length); err != nil {
			return fmt.Errorf("%s: %w", f.name, err)
		}

		if f.outage {
			// Wait until lost jobs are no longer excused, so that any loss during the next fault
			// counts as a violation.
			harness.Sleep(ctx, min(harness.DefaultTTL, duration-t.history.now()))
		}
	}
	return t.history.awaitCoverage(ctx)
}

// inject applies a fault for at least the given time, and then waits for a full recovery.
func (t *testbed) inject(ctx context.Context, f fault, m *harness.Member, length time.Duration) error {
	if f.outage {
		t.history.excuseLosses(forever)
		defer func() { t.history.excuseLosses(t.history.now() + harness.DefaultTTL) }()
	}

	end := time.Now().Add(length)
	if err := f.apply(t, ctx, m); err != nil {
		return err
	}
	if !f.outage {
		if err := t.history.awaitProgress(ctx); err != nil {
			return err
		}
	}

	harness.Sleep(ctx, time.Until(end))
	if err := t.heal(ctx); err != nil {
		return err
	}
	t.history.count("faults: " + f.name)
	return t.history.awaitProgress(ctx)
}
