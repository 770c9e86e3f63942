//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"syscall"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
)

var leaseVariable = regexp.MustCompile(`^LKACTOR_(SCOPE|TOKEN|SLOT|LEASES|SESSIONS?)=`)

// runScript runs a command under l, which is an exclusive lease or a slot. It returns when the
// command and all its descendants have ended.
//
// A canceled command gets SIGTERM, and SIGKILL after the constant grace. If l would expire sooner,
// as with ExpireAfter or after failed keepalives, the command is killed immediately. So if you
// raise grace, keep it under half of the task's TTL.
//
// Only the expiry of l is watched. Don't give the job's other leases their own TTL with
// ExpireAfter, because those locks could pass on while the command is still cleaning up.
//
// The command runs in the background, so that Ctrl-C does not kill it during a drain. It therefore
// hangs if it prompts for a password.
func runScript(ctx context.Context, l *client.Lease, output io.Writer, command ...string) error {
	const grace = 2 * time.Second         // from SIGTERM to SIGKILL
	const margin = 250 * time.Millisecond // for SIGKILL to take effect
	args := append([]string{"guard", "--grace", grace.String(), "--"}, command...)
	cmd := exec.CommandContext(ctx, "lkactor", args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C must not kill jobs during a drain
	cmd.Cancel = func() error {
		if time.Until(l.Deadline()) < grace+margin {
			return cmd.Process.Kill()
		}
		return cmd.Process.Signal(syscall.SIGTERM)
	}
	// Unless the writer is a file, Run reads a pipe until the job's last process has ended.
	cmd.Stdout = io.MultiWriter(output)
	cmd.Stderr = cmd.Stdout

	cmd.Env = slices.DeleteFunc(os.Environ(), leaseVariable.MatchString)
	cmd.Env = append(cmd.Env, "LKACTOR_SCOPE="+l.Scope(), fmt.Sprint("LKACTOR_TOKEN=", l.Token()))
	if slot, ok := l.Slot(); ok {
		cmd.Env = append(cmd.Env, fmt.Sprint("LKACTOR_SLOT=", slot))
	}
	if err := cmd.Run(); err != nil {
		return errors.Join(context.Cause(ctx), err)
	}
	return nil
}
