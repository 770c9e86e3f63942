//go:build linux

package harness

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
)

// DefaultTTL is the default session TTL (N1).
const DefaultTTL = 15 * time.Second

// A Job holds one exclusive lock in a session of its own. It is not safe for concurrent use.
type Job interface {
	// Token returns the fencing token.
	Token() int64
	// Check returns nil if the job was still working under its lock when Check was called.
	Check() error
	// Finish ends the job. It reports whether the service is known to have ended the lease.
	Finish() (released bool)
}

// A Starter waits for a lock and returns the job that holds it. The caller must finish the job, and
// ctx must outlive it. A Starter is safe for concurrent use.
type Starter func(ctx context.Context, lock string, ttl time.Duration) (Job, error)

// GoJobs returns a Starter that uses the Go client.
func GoJobs(c *client.Client) Starter {
	return func(ctx context.Context, lock string, ttl time.Duration) (Job, error) {
		session, err := c.NewSession(ctx, lock, client.SessionTTL(ttl))
		if err != nil {
			return nil, err
		}
		lease, err := session.Acquire(ctx, lock)
		if err != nil {
			return nil, errors.Join(err, session.Close())
		}
		return goJob{session, lease}, nil
	}
}

type goJob struct {
	session *client.Session
	lease   *client.Lease
}

func (j goJob) Token() int64 { return int64(j.lease.Token()) }
func (j goJob) Finish() bool { return j.session.Close() == nil }

func (j goJob) Check() error {
	// On a busy machine, the timer that cancels the context can be late.
	if time.Now().After(j.lease.Deadline()) {
		return client.ErrLeaseLost
	}
	return context.Cause(j.lease.Context())
}

// RunJobs returns a Starter that uses "lkactor run" with the given extra flags.
func RunJobs(binary string, endpoints []string, flags ...string) Starter {
	return func(ctx context.Context, lock string, ttl time.Duration) (Job, error) {
		servers := strings.Join(endpoints, ",")
		cmd := Command(ctx, binary, "run", "--server", servers, "--lock", lock, "--ttl", ttl.String())
		cmd.Args = append(cmd.Args, flags...)
		cmd.Args = append(cmd.Args, "--", "sh", "-c", "echo $LKACTOR_TOKEN; exec cat")
		return StartJob(cmd)
	}
}

// StartJob runs a client in any language as a Job. The command must print its token on a line once
// it has the lock, and then echo its input. It must exit when it loses the lock or its input ends.
func StartJob(cmd *exec.Cmd) (Job, error) {
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	j := &processJob{cmd: cmd, in: in, out: bufio.NewReader(out)}
	cmd.Stderr = &j.stderr
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	if _, err := fmt.Fscanln(j.out, &j.token); err != nil {
		return nil, j.failure()
	}
	return j, nil
}

type processJob struct {
	cmd    *exec.Cmd
	in     io.WriteCloser
	out    *bufio.Reader
	stderr strings.Builder
	token  int64
}

func (j *processJob) Token() int64 { return j.token }

func (j *processJob) Check() error {
	_, _ = io.WriteString(j.in, "\n") // if this fails, so does the read
	if _, err := j.out.ReadByte(); err != nil {
		return j.failure()
	}
	return nil
}

func (j *processJob) Finish() bool {
	_ = j.in.Close()
	_ = j.cmd.Wait()
	return false // the exit status does not say whether the release was acknowledged
}

func (j *processJob) failure() error {
	j.Finish()
	return fmt.Errorf("%v: %s", j.cmd.ProcessState, strings.TrimSpace(j.stderr.String()))
}
