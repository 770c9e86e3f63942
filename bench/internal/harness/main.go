//go:build linux

// Package harness starts real lkactor processes for the benchmarks and the fault test. It uses only
// the command line and the network API, on loopback addresses.
package harness

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/leasekeeper/lkactor/actors/testutil/envtest"
	"github.com/leasekeeper/lkactor/bench/internal/report"
)

const (
	// Timeout limits every wait for something that must happen. It allows for a busy machine.
	Timeout = time.Minute

	pollInterval = 50 * time.Millisecond
)

// A Benchmark measures an lkactor binary. If it observes a fault, such as a lost job, it returns
// both its result and an error.
type Benchmark func(ctx context.Context, binary string) (*report.Result, error)

// Main parses the command line, builds lkactor, runs b and prints the result. If b fails, Main
// keeps the temporary files, which include the server logs, and exits with status 1.
func Main(b Benchmark) {
	binary := flag.String("lkactor", "", "use this `binary` instead of building one")
	save := flag.Bool("save", false, "update bench/results and docs/internals/performance.md")
	flag.Parse()
	log.SetFlags(log.Ltime)
	envtest.Clear()
	dir, err := os.MkdirTemp("", "lkactor-bench-")
	if err != nil {
		log.Fatal(err)
	}
	_ = os.Setenv("TMPDIR", dir)
	if err := run(b, *binary, *save); err != nil {
		log.Fatalf("FAIL: %v\nThe logs are in %s.", err, dir)
	}
	_ = os.RemoveAll(dir)
}

func run(b Benchmark, binary string, save bool) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	root, err := Root()
	if err != nil {
		return err
	}
	if binary == "" {
		binary = filepath.Join(os.TempDir(), "lkactor")
		if err := Build(root, "-o", binary, "./cmd/lkactor"); err != nil {
			return err
		}
	}

	environment := report.Environment()
	result, err := b(ctx, binary)
	if result == nil || ctx.Err() != nil {
		return errors.Join(err, ctx.Err())
	}
	result.Environment = environment
	fmt.Print(result.Table())
	if save {
		saveErr := result.Save(root)
		err = errors.Join(err, saveErr)
	}
	return err
}

// Root returns the root of the repository, which must contain the working directory.
func Root() (string, error) {
	out, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/leasekeeper/lkactor").Output()
	if err != nil {
		return "", fmt.Errorf("go list: %w; run this command inside the repository", err)
	}
	return strings.TrimSpace(string(out)), nil
}

// Build runs "go build" in dir.
func Build(dir string, args ...string) error {
	args = append([]string{"build", "-C", dir}, args...)
	cmd := exec.Command("go", args...)
	cmd.Env = envtest.WithProxy()
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("go build: %w\n%s", err, out)
	}
	return nil
}

// Sleep reports whether d elapsed before ctx was done.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// Retry calls f until it returns nil. After [Timeout], it returns the last error.
func Retry(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	for {
		err := f(ctx)
		if err == nil {
			return nil
		}
		if !Sleep(ctx, pollInterval) {
			return err
		}
	}
}
