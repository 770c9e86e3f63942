//go:build unix

package run

import (
	"context"
	"errors"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/run/guard"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file completes the outcome that the service records for "lkactor run", so that it agrees
// with the exit code. The client knows nothing of the command or of signals. See [client.Job.OnEnd].

// reportWait completes the outcome of a job whose wait for its locks has ended with err.
func (r *runFlags) reportWait(ctx context.Context, signals *guard.Signals, outcome *pb.Outcome, err error) {
	if outcome.Kind == pb.OutcomeKind_OUTCOME_KIND_UNSPECIFIED {
		return
	}
	if ctx.Err() != nil {
		outcome.Kind = pb.OutcomeKind_OUTCOME_KIND_CANCELED
		outcome.Signal = uint32(interruption(ctx, signals))
		return
	}
	code := cli.ExitCode(r.conflictExit(ctx, r.acquireExit(err)))
	outcome.ExitCode = uint32(code)
	switch {
	case code == cli.ExitOK:
		outcome.Kind = pb.OutcomeKind_OUTCOME_KIND_UNSPECIFIED
	case !errors.Is(err, client.ErrRevoked):
		outcome.Kind = pb.OutcomeKind_OUTCOME_KIND_FAILED
	}
}

// reportCommand completes the outcome of a job that has held its locks. The exit code or signal is
// that of the command.
func (h *heldLocks) reportCommand(result guard.Result, outcome *pb.Outcome, err error) {
	if result.KilledBy != 0 {
		outcome.Signal = uint32(result.KilledBy)
	} else {
		outcome.ExitCode = uint32(result.Code)
	}

	override := h.exit(result, err, nil)
	switch {
	case cli.ExitCode(override) == cli.ExitLost:
		if outcome.Kind != pb.OutcomeKind_OUTCOME_KIND_CANCELED { // as it is after a revocation
			outcome.Kind = pb.OutcomeKind_OUTCOME_KIND_LEASE_LOST
		}
	case override == nil && result.Signal == 0 && result.Code == 0 && !result.CutShort:
		outcome.Kind = pb.OutcomeKind_OUTCOME_KIND_SUCCEEDED
	case result.Interrupted || result.Signal != 0:
		outcome.Kind = pb.OutcomeKind_OUTCOME_KIND_CANCELED
	default:
		outcome.Kind = pb.OutcomeKind_OUTCOME_KIND_FAILED
	}
}
