//go:build linux

package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/bench/internal/harness"
)

const pythonScript = `
import contextlib, sys, lkactor
client = lkactor.Client(sys.argv[1])
with contextlib.suppress(lkactor.AlreadyDoneError), client.lock(sys.argv[2], once=sys.argv[3] or None):
    print(flush=True)
    sys.stdin.read()
`

// A jobRunner runs one job, which calls work unless it is skipped. once may be empty.
type jobRunner func(ctx context.Context, lock, once string, work func()) error

// jobRunners returns a jobRunner for each kind of client.
func (t *testbed) jobRunners(c *client.Client) (map[string]jobRunner, error) {
	root, err := harness.Root()
	if err != nil {
		return nil, err
	}
	servers := strings.Join(t.Endpoints(0), ",")
	return map[string]jobRunner{
		"Go": func(ctx context.Context, lock, once string, work func()) error {
			var opts []client.Option
			if once != "" {
				opts = append(opts, client.Once(once))
			}
			return c.WithLock(ctx, lock, func(context.Context, *client.Lease) error {
				work()
				return nil
			}, opts...)
		},
		"run": func(ctx context.Context, lock, once string, work func()) error {
			args := []string{"run", "--server", servers, "--lock", lock}
			if once != "" {
				args = append(args, "--once", once)
			}
			args = append(args, "--", "sh", "-c", "echo; cat")
			return runProcess(harness.Command(ctx, t.binary, args...), work)
		},
		"Python": func(ctx context.Context, lock, once string, work func()) error {
			cmd := harness.Command(ctx, "python3", "-c", pythonScript, servers, lock, once)
			cmd.Env = append(os.Environ(), "PYTHONPATH="+filepath.Join(root, "actors/client/python"))
			return runProcess(cmd, work)
		},
	}, nil
}

// runProcess runs a job that prints a line when its work begins, and works until its input ends. It
// calls work in between.
func runProcess(cmd *exec.Cmd, work func()) error {
	in, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	var stderr strings.Builder
	cmd.Stderr = &stderr
	if err := cmd.Start(); err != nil {
		return err
	}
	if bufio.NewScanner(out).Scan() {
		work()
	}
	_ = in.Close()
	if err := cmd.Wait(); err != nil {
		return fmt.Errorf("%w: %s", err, strings.TrimSpace(stderr.String()))
	}
	return nil
}
