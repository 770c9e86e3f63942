package fence

import (
	"context"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// A Token is a fencing token: an integer from 1 to 2^62 that increases with every grant of a lock.
// The Token method of a client's lease returns this type.
type Token = lease.Token

// A Store is a key-value store that checks fencing tokens.
//
// Keys are grouped into scopes. A scope is the data that one lock protects, and tokens are compared
// only within it. The store must remember the highest accepted token of a scope for as long as it
// keeps the scope's data.
//
// Scopes and keys must pass [ValidateName] and are compared byte for byte. A value may be any
// string, including the empty one.
//
// Implementations must be safe for concurrent use, also by several processes that share the data.
// Package fencetest tests an implementation.
type Store interface {
	// Write stores value under key and records token, in one atomic step. If scope has accepted a
	// higher token, Write changes nothing and returns a *[StaleTokenError]. An equal token is
	// accepted.
	//
	// After [ErrOutcomeUnknown] or a context error, the value may or may not have been written.
	// After any other error the value was not written, but the token may have been recorded.
	Write(ctx context.Context, scope, key, value string, token Token) error

	// Read returns the last accepted value of key and reports whether there is one.
	Read(ctx context.Context, scope, key string) (value string, ok bool, err error)

	// Accepted returns the highest token accepted in scope, or 0 if there is none. It is meant for
	// diagnostics: the result may be out of date as soon as it is returned.
	Accepted(ctx context.Context, scope string) (Token, error)
}
