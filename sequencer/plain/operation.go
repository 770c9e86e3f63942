package plain

import "github.com/leasekeeper/lkactor/lockactor/lease"

// MaxTTLSeconds is the longest TTL in a plain log (O7).
const MaxTTLSeconds = 86_400

// MaxRepeatCount is the most times that a repeat can run its template (R3).
const MaxRepeatCount = 100_000

// A Kind identifies a plain operation.
type Kind uint8

// The operations of a plain log.
const (
	Invalid Kind = iota // a log entry that failed validation
	Acquire
	Renew
	Release
	Inspect
	Status
	Write
	Read
	Repeat
)

var kindNames = [...]string{
	Invalid: "invalid",
	Acquire: "acquire",
	Renew:   "renew",
	Release: "release",
	Inspect: "inspect",
	Status:  "status",
	Write:   "write",
	Read:    "read",
	Repeat:  "repeat",
}

// String returns the name used in logs.
func (k Kind) String() string { return kindNames[k] }

// An Operation is a decoded entry of a plain log. Fields that its Kind does not use are zero.
//
// Package oplog validates operations as it decodes them, and the state machine does not
// check them again. An operation that is built by hand must be [Operation.WellFormed].
type Operation struct {
	Kind Kind
	Mode lease.Mode // Acquire

	Code    Code   // Invalid: the error that the operation returns
	Untimed bool   // Invalid: it has no valid name or timestamp, so it does not move the clock
	Reason  string // Invalid: an explanation for people, which may quote the log

	At    lease.Instant  // the logged timestamp, which may be earlier than the clock
	TTL   lease.Duration // Acquire, Renew
	Token lease.Token    // Write

	// An Invalid operation keeps its Client and Lock if they could be decoded.
	Client string // Acquire, Renew, Release, Status
	Lock   string // all but Status and Repeat
	Key    string // Write, Read
	Value  string // Write

	Repeat *Repetition // Repeat
}

// A Repetition holds the arguments of a repeat, which runs Template Count times, Step seconds
// apart.
type Repetition struct {
	Count int64
	Step  lease.Duration
	// Template has no timestamp, and its strings may contain placeholders (R1). Expanding the
	// placeholders never changes whether an operation is valid, so either all runs are [Invalid] or
	// none is.
	Template Operation
}

// Fits reports whether the last run of a repeat that starts at now is within [lease.MaxMagnitude]
// (R3).
func (r *Repetition) Fits(now lease.Instant) bool {
	if r.Count < 2 {
		return true
	}
	remaining := uint64(lease.MaxMagnitude - int64(now)) // up to 2^63, which overflows an int64
	return uint64(r.Step) <= remaining/uint64(r.Count-1)
}

// WellFormed reports whether the state machine can run op: it has the fields that its Kind needs,
// and its numbers are in range. It does not examine the content of strings. Every decoded operation
// is well formed, even an [Invalid] one.
func (op *Operation) WellFormed() bool {
	if op.At < -lease.MaxMagnitude || op.At > lease.MaxMagnitude {
		return false
	}
	if op.Untimed && op.Kind != Invalid {
		return false
	}

	switch op.Kind {
	case Invalid:
		return op.Code != 0 && int(op.Code) < len(failureTexts)
	case Acquire, Renew:
		hasNames := op.Client != "" && op.Lock != ""
		validTTL := op.TTL >= 1 && op.TTL <= MaxTTLSeconds
		return hasNames && validTTL && op.Mode <= lease.Shared
	case Release:
		return op.Client != "" && op.Lock != ""
	case Inspect:
		return op.Lock != ""
	case Status:
		return op.Client != ""
	case Write:
		hasStrings := op.Lock != "" && op.Key != "" && op.Value != ""
		validToken := op.Token >= 1 && op.Token <= lease.MaxMagnitude
		return hasStrings && validToken
	case Read:
		return op.Lock != "" && op.Key != ""
	case Repeat:
		return op.Repeat != nil && op.Repeat.wellFormed()
	}
	return false
}

func (r *Repetition) wellFormed() bool {
	validCount := r.Count >= 1 && r.Count <= MaxRepeatCount
	validStep := r.Step >= 0 && r.Step <= lease.MaxMagnitude
	if !validCount || !validStep {
		return false
	}
	return r.Template.Kind != Repeat && r.Template.WellFormed()
}
