package unsupported

import (
	"context"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/internal/hooks"
	"github.com/leasekeeper/lkactor/actors/internal/skip"
)

// The steps behind [client.Latest] and [client.Once], for a caller that acquires its own locks.
// Package skip documents them.
type (
	// A Turn decides whether the work of one job should run, and records it.
	Turn = skip.Turn
	// A TurnConfig describes the job of a Turn.
	TurnConfig = skip.Config
	// A ReplacedError means that a newer job has started its work.
	ReplacedError = skip.ReplacedError
)

// The results of a [Turn] for a job that must queue again, is skipped, or was told to stop.
var (
	ErrGiveWay     = skip.ErrGiveWay
	ErrDone        = skip.ErrDone
	ErrInterrupted = skip.ErrInterrupted
)

// ReservedPrefix begins the keys of session metadata that users cannot set.
const ReservedPrefix = skip.ReservedPrefix

// NewTurn returns the Turn of a job that has not opened a session yet.
func NewTurn(c *client.Client, config TurnConfig) *Turn { return skip.NewTurn(c, config) }

// NewSessionFor is like [client.Client.NewSession] for the next session of the job of turn.
func NewSessionFor(
	ctx context.Context, c *client.Client, turn *Turn, name string, opts ...client.SessionOption,
) (*client.Session, error) {
	type hook = func(*client.Client, context.Context, *Turn, string, ...client.SessionOption) (*client.Session, error)
	return hooks.NewSessionFor.(hook)(c, ctx, turn, name, opts...)
}

// CheckOnceValue returns an error unless [client.Once] accepts value. The error completes a
// sentence whose subject is the value.
func CheckOnceValue(value string) error { return skip.CheckValue(value) }

// OnceValues returns the values for which jobs have succeeded under lock, oldest first.
func OnceValues(ctx context.Context, c *client.Client, lock string) ([]string, error) {
	return skip.Values(ctx, c, lock)
}

// ForgetOnceValues removes values that are recorded for the lock of the exclusive lease l. If one
// of them is not recorded, it removes none.
func ForgetOnceValues(ctx context.Context, c *client.Client, l *client.Lease, values []string) error {
	return skip.Store{Service: c, Lock: l.Lock(), Token: l.Token()}.Forget(ctx, values)
}

// ClearRecords removes all that [client.Latest] and [client.Once] have stored for the lock of the
// exclusive lease l. It returns the values of Once.
func ClearRecords(ctx context.Context, c *client.Client, l *client.Lease) ([]string, error) {
	return skip.Store{Service: c, Lock: l.Lock(), Token: l.Token()}.Clear(ctx)
}
