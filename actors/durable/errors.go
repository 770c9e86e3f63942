package durable

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/leasekeeper/lkactor/actors/durable/internal/store"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

var (
	// ErrCorrupt means that a file is missing or has changed since it was written.
	ErrCorrupt = store.ErrCorrupt
	// ErrInUse means that another Journal, in any process, has the directory open.
	ErrInUse = store.ErrInUse
	// ErrMoved means that the directory was moved or deleted while it was open. Don't restart
	// automatically after it, because the same path now leads to an empty or different state.
	ErrMoved = store.ErrMoved
)

// errEmptyAndAlone rejects a new cluster of one, which looks the same as a member that has lost its
// disk.
var errEmptyAndAlone = errors.New("it holds no cluster yet, and Cluster.Members lists only this member; list all " +
	"members, so that one that has lost its disk cannot start a second cluster (a single server has no list)")

func errNotStarted() error {
	return pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "the engine has not started")
}

func withRecoveryHint(err error) error {
	switch {
	case errors.Is(err, ErrCorrupt):
		return fmt.Errorf("%w; replace this member or restore a backup", err)
	case errors.Is(err, syscall.ENOSPC):
		return fmt.Errorf("%w; free some space and restart this member", err)
	}
	return err
}

// wrap prefixes a non-nil error with the package and the operation. If the operation's outcome is
// unknown, the result matches client.ErrOutcomeUnknown.
func wrap(err *error, format string, args ...any) {
	if *err == nil {
		return
	}
	if detail, _ := errors.AsType[*pb.Error](*err); detail.GetReason() == pb.Reason_REASON_OUTCOME_UNKNOWN {
		*err = fmt.Errorf("%w: %w", lease.ErrOutcomeUnknown, *err)
	}
	*err = fmt.Errorf("durable: %s: %w", fmt.Sprintf(format, args...), *err)
}
