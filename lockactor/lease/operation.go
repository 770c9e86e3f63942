package lease

import "unicode/utf8"

// A Kind is the name of a plain operation.
type Kind uint8

// The operations of rule O. Refused stands for one that failed a check while it was decoded.
const (
	Refused Kind = iota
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
	Refused: "refused",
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

// ParseKind returns the operation with the given name and reports whether there is one (O2).
func ParseKind(name string) (Kind, bool) {
	for k := Acquire; k <= Repeat; k++ {
		if kindNames[k] == name {
			return k, true
		}
	}
	return Refused, false
}

// An Operation is a decoded entry of a plain log. Fields that its Kind does not use are zero. The
// strings may be slices of a large buffer, because the state machine copies those that it keeps.
type Operation struct {
	Kind Kind
	Mode Mode // Acquire

	Code    Code // Refused: the check that failed
	Untimed bool // Refused: the check came before O4, so the clock does not move

	At    Instant  // the logged timestamp, before O11 applies
	TTL   Duration // Acquire, Renew; clamped to the range of int64
	Token Token    // Write

	Client string // Acquire, Renew, Release, Status
	Lock   string // all but Status and Repeat
	Key    string // Write, Read
	Value  string // Write

	Repeat *Repetition // Repeat
}

// Refuse returns an operation that moves the clock to at and fails with code (O5 to O7).
func Refuse(at Instant, code Code) Operation {
	return Operation{Kind: Refused, At: at, Code: code}
}

// RefuseUntimed returns an operation that fails with code without moving the clock (O1 to O3).
func RefuseUntimed(code Code) Operation {
	return Operation{Kind: Refused, Untimed: true, Code: code}
}

// Timeless reports whether op fails a check before O4, and so does not move the clock.
func (op *Operation) Timeless() bool {
	return op.Kind == Refused && (op.Untimed || op.Code == UnknownOperation) ||
		op.Kind > Repeat || op.At > MaxMagnitude || op.At < -MaxMagnitude
}

// Check performs the checks of O2 to O7 that Go's types do not already guarantee. It returns the
// code of the first one that fails, or [OK].
func (op *Operation) Check() Code {
	if op.Kind > Repeat {
		return UnknownOperation
	}
	if op.At > MaxMagnitude || op.At < -MaxMagnitude {
		return InvalidArguments
	}
	valid := false
	switch op.Kind {
	case Acquire, Renew:
		valid = isName(op.Client) && isName(op.Lock) && op.Mode <= Shared
		if valid && (op.TTL < MinTTLSeconds || op.TTL > MaxTTLSeconds) {
			return InvalidTTL
		}
	case Release:
		valid = isName(op.Client) && isName(op.Lock)
	case Inspect:
		valid = isName(op.Lock)
	case Status:
		valid = isName(op.Client)
	case Write:
		valid = isName(op.Lock) && isName(op.Key) && isName(op.Value) && op.Token >= 1 && op.Token <= MaxMagnitude
	case Read:
		valid = isName(op.Lock) && isName(op.Key)
	case Repeat:
		if op.Repeat != nil {
			return op.Repeat.check()
		}
	case Refused:
		if op.Code == UnknownOperation || op.Code == InvalidTTL && !op.Untimed {
			return op.Code
		}
	}
	if !valid {
		return InvalidArguments
	}
	return OK
}

// isName reports whether s is non-empty (O6) and valid Unicode (O10).
func isName(s string) bool { return s != "" && utf8.ValidString(s) }
