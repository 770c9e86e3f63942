package transport

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// Package client exports and documents these errors.
var (
	ErrInvalidArgument  = errors.New("invalid argument")
	ErrSessionNotFound  = errors.New("session not found")
	ErrLeaseLost        = errors.New("lease lost")
	ErrPermissionDenied = errors.New("permission denied")
	ErrLimitExceeded    = errors.New("limit exceeded")
	ErrNotPool          = errors.New("not a pool")
	ErrStopped          = errors.New("engine stopped")
	ErrClosed           = errors.New("session or client closed")
	ErrOutcomeUnknown   = lease.ErrOutcomeUnknown
)

// ErrDeadline is a cause that makes a job treat a cancellation like a deadline. It is for
// "lkactor run", whose deadline moves and so cannot be that of a context.
var ErrDeadline = fmt.Errorf("%w", context.DeadlineExceeded)

var sentinels = map[pb.Reason]error{
	pb.Reason_REASON_INVALID_ARGUMENT:  ErrInvalidArgument,
	pb.Reason_REASON_SESSION_NOT_FOUND: ErrSessionNotFound,
	pb.Reason_REASON_STALE_TOKEN:       lease.ErrStaleToken,
	pb.Reason_REASON_LEASE_NOT_FOUND:   ErrLeaseLost,
	pb.Reason_REASON_UNAUTHENTICATED:   ErrPermissionDenied,
	pb.Reason_REASON_PERMISSION_DENIED: ErrPermissionDenied,
	pb.Reason_REASON_LIMIT_EXCEEDED:    ErrLimitExceeded,
	pb.Reason_REASON_OUTCOME_UNKNOWN:   ErrOutcomeUnknown,
	pb.Reason_REASON_STOPPED:           ErrStopped,
	pb.Reason_REASON_NOT_A_POOL:        ErrNotPool,
}

// A rejectedError makes an error from the service match the sentinel for its reason.
type rejectedError struct{ detail *pb.Error }

// Rejection returns an error that wraps detail, and matches the sentinel for its reason.
func Rejection(detail *pb.Error) error { return rejectedError{detail} }

func (e rejectedError) Error() string        { return printable(e.detail.Message) }
func (e rejectedError) Unwrap() error        { return e.detail }
func (e rejectedError) Is(target error) bool { return target == sentinels[e.detail.Reason] }

// printable quotes a message from the network if it could control a terminal or forge a line of a
// log.
func printable(message string) string {
	if !utf8.ValidString(message) || strings.ContainsFunc(message, unicode.IsControl) {
		return strconv.Quote(message)
	}
	return message
}

// wrapAsRejection makes a timeout match [ErrPermissionDenied] too, and returns any other error
// unchanged. It is for a client that some endpoints have rejected while the rest were down. Such a
// client waits for the rest, which might accept it, but its credentials are the likely cause.
func wrapAsRejection(err error) error {
	if !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, ErrPermissionDenied) {
		return err
	}
	rejection := pb.Errorf(pb.Reason_REASON_UNAUTHENTICATED, "rejected by every member that has responded")
	return fmt.Errorf("%w: %w", rejectedError{rejection}, err)
}

// ReasonOf returns the reason why the service rejected a request, or zero for any other error.
func ReasonOf(err error) pb.Reason {
	detail, _ := errors.AsType[*pb.Error](err)
	return detail.GetReason()
}
