package lease

import (
	"errors"
	"strings"
)

// ErrOutcomeUnknown means that a write may have taken effect, or may still do so. The public
// packages share it, so that one check covers the service and every store.
var ErrOutcomeUnknown = errors.New("outcome unknown")

// A Code is the reason why a plain operation failed (O). It implements error, so callers can match
// it with errors.Is. Zero means no failure.
type Code uint8

// The codes, with the rules that produce them.
const (
	InvalidArguments Code = iota + 1 // O1, O3, O5, O6, O9, R3
	UnknownOperation                 // O2
	InvalidTTL                       // O7
	ClientBusy                       // C1
	NotHolder                        // L3, L5
	StaleToken                       // F1
)

const failurePrefix = "error: "

var failureTexts = [...]string{
	InvalidArguments: failurePrefix + "invalid arguments",
	UnknownOperation: failurePrefix + "unknown operation",
	InvalidTTL:       failurePrefix + "invalid ttl",
	ClientBusy:       failurePrefix + "client busy",
	NotHolder:        failurePrefix + "not holder",
	StaleToken:       failurePrefix + "stale token",
}

// Error returns the text that follows "error: " in a result.
func (c Code) Error() string { return strings.TrimPrefix(failureTexts[c], failurePrefix) }
