package fence

import (
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// Errors of all stores. Test for them with errors.Is.
var (
	// ErrStale means that the store has accepted a higher token. The caller must stop and not
	// retry. The error is a *[StaleError], which has both tokens.
	ErrStale error = lease.StaleToken

	// ErrInvalid means that a name or token is invalid. Nothing was written.
	ErrInvalid error = lease.InvalidArguments

	// ErrConflict reports a serialization failure, a deadlock, a lock timeout or too many lost
	// races. Nothing was written, and a retry may succeed.
	ErrConflict = errors.New("fence: conflict with another writer")

	// ErrOutcomeUnknown means that the write may have been applied or may still be in flight, so a
	// read alone cannot reveal the outcome. Retry it if it is idempotent; otherwise see
	// docs/guides/fencing.md.
	ErrOutcomeUnknown = errors.New("fence: the outcome of the write is unknown")
)

// A StaleError reports a write that was rejected for its token. It matches [ErrStale].
type StaleError struct {
	Scope    string
	Token    Token // the token of the rejected write
	Accepted Token // the highest token accepted in the scope
}

// StaleHint is for the lkactor command. It ends the message of a [StaleError]. A store cannot
// distinguish a stalled job from a lock service that has lost its state and repeats tokens, so it
// names both.
const StaleHint = "a newer holder has written, or the lock service has lost its state; if new holders are " +
	"rejected too, stop all jobs, then back up the service and restore it with 'lkactor restore', or " +
	"restart an in-memory service with the token floor auto"

// Error returns a message with the scope, both tokens and the likely causes.
func (e *StaleError) Error() string {
	return fmt.Sprintf("fence: %v %d: scope %q has accepted %d (%s)",
		ErrStale, e.Token, e.Scope, e.Accepted, StaleHint)
}

// Unwrap returns [ErrStale].
func (e *StaleError) Unwrap() error { return ErrStale }

// MaxNameBytes is the maximum length of a scope or key. Names of this length fit in an index in
// every supported database.
const MaxNameBytes = 1024

// ValidateName returns an error that matches [ErrInvalid] unless name, a scope or key, is
// non-empty, valid UTF-8 and at most [MaxNameBytes] long.
func ValidateName(name string) error {
	switch {
	case name == "":
		return fmt.Errorf("fence: %w: empty name", ErrInvalid)
	case len(name) > MaxNameBytes:
		return fmt.Errorf("fence: %w: name is longer than %d bytes", ErrInvalid, MaxNameBytes)
	case !utf8.ValidString(name):
		return fmt.Errorf("fence: %w: name %q is not valid UTF-8", ErrInvalid, name)
	}
	return nil
}

// ValidateWrite returns an error that matches [ErrInvalid] unless scope is a valid name and token
// is between 1 and 2^62.
func ValidateWrite(scope string, token Token) error {
	if token < 1 || token > lease.MaxMagnitude {
		return fmt.Errorf("fence: %w: token %d is out of range", ErrInvalid, token)
	}
	return ValidateName(scope)
}
