//go:build unix

package run

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/pflag"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/unsupported"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
)

// skipFlags holds the flags with which run may skip its command.
type skipFlags struct {
	latest bool
	once   string
}

func (s *skipFlags) add(flags *pflag.FlagSet) {
	flags.BoolVar(&s.latest, "latest", false, "give way to newer jobs with --latest, and\nskip the command once one has started")
	flags.StringVar(&s.once, "once", "", "skip the command if it has already\nsucceeded for `VALUE`, such as a date")
}

// config checks the parsed flags against the job's completed lockFlags.
func (s *skipFlags) config(flags *pflag.FlagSet, job *lockFlags) (unsupported.TurnConfig, error) {
	var none unsupported.TurnConfig
	hasOnce := flags.Changed("once")
	if !s.latest && !hasOnce {
		return none, nil
	}
	if err := unsupported.CheckOnceValue(s.once); hasOnce && err != nil {
		return none, cli.Exitf(cli.ExitUsage, "--once %w", err)
	}
	if strings.HasPrefix(s.once, "-") {
		// Otherwise a job without a value would record the next word, and never run again.
		return none, cli.Exitf(cli.ExitUsage, `--once requires a value, such as "$(date +%%F)", but %q follows it`, s.once)
	}
	if s.latest && (job.neverWaits() || job.maxQueue > 0) {
		return none, cli.Exitf(cli.ExitUsage,
			"--latest cannot be combined with --wait 0s or --max-queue, which would refuse the newest job")
	}

	var all, exclusive []string
	for _, lock := range job.locks {
		all = append(all, lock.name)
		if !lock.shared {
			exclusive = append(exclusive, lock.name)
		}
	}
	if len(exclusive) != 1 {
		return none, cli.Exitf(cli.ExitUsage, "--latest and --once require exactly one --lock, to which they apply, "+
			"but the job has %d; it may also have --shared-lock and --semaphore", len(exclusive))
	}
	return unsupported.TurnConfig{Lock: exclusive[0], Locks: all, Latest: s.latest, Once: s.once}, nil
}

// decide returns nil if the command should run. lock is the one to which --latest and --once apply,
// or empty.
func (h *heldLocks) decide(ctx context.Context, lock string) error {
	if lock == "" {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(h.group.Context(), cancel)
	defer stop()

	token := h.group.Lease(lock).Token()
	err := h.turn.Decide(ctx, token)
	// A job that has been stopped must neither start nor give way.
	if lost := h.loss(); lost != nil {
		return lost
	}
	if errors.Is(err, client.ErrStaleToken) {
		// A later holder has written before the deadline of this lease.
		return fmt.Errorf("lock %q, token %d: %w: %w by force", lock, token, client.ErrLeaseLost, client.ErrRevoked)
	}
	return err
}

// record finishes the records of --latest and --once. It returns an error only if the command has
// succeeded, because any other outcome matters more.
func (h *heldLocks) record(succeeded, interrupted bool) error {
	h.intactAtEnd = h.group.Context().Err() == nil
	// If run gave up and the job still succeeded, it ended before the guard had to stop it.
	succeeded = succeeded && (h.intactAtEnd || h.gaveUp)
	err := h.turn.Finish(succeeded, interrupted)
	switch {
	case err == nil || !succeeded:
		return nil
	case errors.Is(err, unsupported.ErrInterrupted):
		return &cli.CodeError{Code: cli.ExitInterrupted, Err: err}
	case errors.Is(err, client.ErrStaleToken):
		return &cli.CodeError{Code: cli.ExitLost, Err: err}
	case errors.Is(err, client.ErrPermissionDenied):
		return &cli.CodeError{Code: cli.ExitForbidden, Err: err}
	}
	return &cli.CodeError{Code: cli.ExitUnavailable, Err: err}
}
