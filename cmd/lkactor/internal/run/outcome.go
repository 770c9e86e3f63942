//go:build unix

package run

import (
	"context"
	"errors"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/run/guard"
)

// This file decides how "lkactor run" ends once its command has: whether --once records a success,
// and whether a lost lease overrides the command's exit code. It combines what the client knows
// with the result of the guard. heldLocks.gaveUp means that run gave the leases up because their
// deadline was near.

// errCommandFailed keeps the client from recording --once. The guard's result has the details.
var errCommandFailed = errors.New("the command failed")

// conclude returns the error of the work, given how its command has ended. The locks are still
// held.
func (h *heldLocks) conclude(skip *skipFlags, result guard.Result) error {
	switch {
	case result.Lost || result.Late:
		h.expire()
		return errCommandFailed
	case result.Code != 0 || result.CutShort:
		return errCommandFailed
	case skip.once == "":
		return nil
	// A command that was told to stop may exit with 0 before its work is complete.
	case result.Interrupted && (h.gaveUp || h.loss() == nil):
		return cli.Exitf(cli.ExitInterrupted, "the work succeeded, but %q %w, so it may be repeated: "+
			"it had been told to stop, and may be incomplete", skip.once, client.ErrNotRecorded)
	case h.gaveUp:
		// The client considers the lease lost and would record nothing, but the command succeeded
		// before the guard had to stop it.
		return h.group.Lease(skip.lock).MarkDone()
	}
	return nil
}

// exit returns an error if something matters more than the command's own exit code: a lost lease,
// or a success that was not recorded. err and closeErr are from [client.Client.Run].
func (h *heldLocks) exit(result guard.Result, err, closeErr error) error {
	lost := context.Cause(h.group.Context())
	endedInTime := h.gaveUp && !result.Late
	switch {
	case errors.Is(err, client.ErrNotRecorded):
		return notRecordedExit(err)
	case result.Lost:
		return cli.Exitf(cli.ExitLost, "stopped the command: %w", lost)
	case errors.Is(closeErr, client.ErrLeaseLost):
		lost = errors.Unwrap(closeErr)
	case endedInTime || !errors.Is(err, client.ErrLeaseLost):
		return nil
	}
	return cli.Exitf(cli.ExitLost, "the command exited with %d, but may have overlapped with the next holder: %w",
		result.Code, lost)
}

func notRecordedExit(err error) error {
	code := cli.ExitUnavailable
	switch {
	case cli.ExitCode(err) == cli.ExitInterrupted:
		return err
	case errors.Is(err, client.ErrStaleToken):
		code = cli.ExitLost
	case errors.Is(err, client.ErrPermissionDenied):
		code = cli.ExitForbidden
	}
	return &cli.CodeError{Code: code, Err: err}
}
