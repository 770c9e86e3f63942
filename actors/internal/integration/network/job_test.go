//go:build linux && integration

package network

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
)

const (
	defaultTTL        = 15 * time.Second
	keepAliveInterval = 5 * time.Second // the longest, which is that of the default TTL
	// goJobArgument makes the test binary act as a Go job.
	goJobArgument = "job"
	// A job prints heldLine once it has its lock.
	heldLine = "holding the lock"
)

// A kind is a program that acquires a lock, prints heldLine, and holds the lock until the end of
// its input. It exits with an error if it has lost the lock.
type kind struct {
	name    string
	command func(lock string) *exec.Cmd
}

var allKinds = []kind{goKind, runKind("run"), pythonKind}

func runKind(name string, flags ...string) kind {
	return kind{name, func(lock string) *exec.Cmd {
		cmd := exec.Command(lkactor, "run", "--lock", lock)
		cmd.Args = append(cmd.Args, flags...)
		cmd.Args = append(cmd.Args, "--", "sh", "-c", "echo "+heldLine+"; exec cat")
		return cmd
	}}
}

var goKind = kind{"Go", func(lock string) *exec.Cmd { return exec.Command("/proc/self/exe", goJobArgument, lock) }}

func runGoJob(lock string) error {
	config, err := client.ConfigFromEnv()
	if err != nil {
		return err
	}
	config.Logger = slog.Default()

	ctx := context.Background()
	c, err := client.Dial(ctx, config)
	if err != nil {
		return err
	}
	session, err := c.NewSession(ctx, lock)
	if err != nil {
		return err
	}
	lease, err := session.Acquire(ctx, lock)
	if err != nil {
		return err
	}
	fmt.Println(heldLine)
	io.Copy(io.Discard, os.Stdin)
	if err := context.Cause(lease.Context()); err != nil {
		return err
	}
	return lease.Release(ctx)
}

const pythonJob = `
import logging, sys, lkactor
logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
with lkactor.Client().lock(sys.argv[1]) as lease:
    print(sys.argv[2], flush=True)
    sys.stdin.read()
    if lease.lost.is_set():
        sys.exit("lost the lock")
`

var pythonKind = kind{"Python", func(lock string) *exec.Cmd {
	cmd := exec.Command("python3", "-c", pythonJob, lock, heldLine)
	cmd.Dir = filepath.Join(repository, "actors/client/python")
	return cmd
}}

type job struct {
	*process
	kind  string
	input io.Closer
}

// startJobs starts -jobs jobs of each kind, and returns once they hold their locks. Each member
// gets an equal share, so three jobs of a kind cover all cases. They start over one keepalive
// interval, so that their keepalives have different phases.
func (c *cluster) startJobs(kinds []kind) {
	for _, m := range c.members {
		m.jobHost.run("nft -f -", fmt.Sprintf(`add table ip pin
			add chain ip pin output { type filter hook output priority 0; }
			add rule ip pin output ip daddr != %s tcp flags syn reject with tcp reset`, m.ip))
	}
	for i := range *jobsFlag {
		if i > 0 {
			time.Sleep(keepAliveInterval / time.Duration(*jobsFlag))
		}
		c.startEach(kinds, c.members[i%len(c.members)].jobHost)
	}
	c.awaitJobs()
	for _, m := range c.members {
		m.jobHost.run("nft delete table ip pin", "")
	}
}

// startEach starts one job of each kind.
func (c *cluster) startEach(kinds []kind, h *host) {
	for _, kind := range kinds {
		cmd := kind.command(fmt.Sprint("job-", len(c.jobs)))
		cmd.Env = c.clientEnv()
		input, err := cmd.StdinPipe()
		check(c.t, err)
		c.jobs = append(c.jobs, &job{process: h.start(cmd), kind: kind.name, input: input})
	}
}

// awaitJobs waits until every job has acquired its lock or exited.
func (c *cluster) awaitJobs() {
	c.t.Helper()
	await(c.t, func() error {
		for _, j := range c.jobs {
			if !j.exited() && !strings.Contains(j.output.String(), heldLine) {
				return fmt.Errorf("a %s job has no lock:\n%s", j.kind, &j.output)
			}
		}
		return nil
	})
}

// finishJobs ends the jobs, and returns those that have failed, by kind.
func (c *cluster) finishJobs() map[string][]*job {
	c.t.Helper()
	for _, j := range c.jobs {
		j.input.Close()
	}
	lost := make(map[string][]*job)
	for _, j := range c.jobs {
		await(c.t, func() error {
			if !j.exited() {
				return fmt.Errorf("a %s job does not end:\n%s", j.kind, &j.output)
			}
			return nil
		})
		if j.err != nil {
			lost[j.kind] = append(lost[j.kind], j)
		}
	}
	return lost
}

// wantSurvival waits until every lease that the last fault has cut off would have expired, and ends
// the jobs. The test fails if more than maxLost of a kind have failed, or if a member has exited.
func (c *cluster) wantSurvival(lastFault time.Time, maxLost int) {
	c.t.Helper()
	time.Sleep(time.Until(lastFault.Add(defaultTTL + time.Second)))
	for _, m := range c.members {
		if m.exited() {
			c.t.Errorf("member %s has exited: %v", m.name, m.err)
		}
	}
	lost := c.finishJobs()
	var counts []string
	for _, kind := range allKinds {
		if !slices.ContainsFunc(c.jobs, func(j *job) bool { return j.kind == kind.name }) {
			continue
		}
		jobs := lost[kind.name]
		counts = append(counts, fmt.Sprintf("%d %s", len(jobs), kind.name))
		if len(jobs) > maxLost {
			c.t.Errorf("lost %d %s jobs, want at most %d", len(jobs), kind.name, maxLost)
		}
		if len(jobs) > 0 {
			c.t.Logf("the first %s job that was lost: %v\n%s", kind.name, jobs[0].err, &jobs[0].output)
		}
	}
	c.t.Logf("lost %s, of %d jobs each", strings.Join(counts, ", "), len(c.jobs)/len(counts))
}
