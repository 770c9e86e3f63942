package plain

import "strings"

// A Code is the reason why an operation of a plain log failed. Zero means no failure.
type Code uint8

// The codes.
const (
	InvalidArguments Code = iota + 1 // the operation is malformed, or a number is out of range
	UnknownOperation                 // its name is not that of an operation
	InvalidTTL                       // the TTL is not from 1 to MaxTTLSeconds
	ClientBusy                       // the client is waiting, or already holds the lock
	NotHolder                        // the client has nothing to renew or release
	StaleToken                       // the store has accepted a higher token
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

// String returns the text that follows "error: " in a result.
func (c Code) String() string { return strings.TrimPrefix(failureTexts[c], failurePrefix) }
