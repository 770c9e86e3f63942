package lease

// An Outcome is the shape of a [Result].
type Outcome uint8

// The outcomes, one for each shape in rule O.
const (
	Failed     Outcome = iota // "error: <code>"
	Granted                   // ["granted", token, expires_at]
	Queued                    // ["queued", position]
	Deadlocked                // ["deadlock", victims]
	Renewed                   // ["renewed", token, expires_at]
	Released                  // "released"
	Withdrawn                 // "withdrawn"
	Inspected                 // {"holders": …, "queue": …}
	Reported                  // {"age": …, "holds": …, "waiting": …}
	Written                   // "ok"
	Value                     // the value read
	Null                      // null
	Repeated                  // {"ops": …, "results": …}
)

var outcomeNames = [...]string{
	Failed: "failed", Granted: "granted", Queued: "queued", Deadlocked: "deadlock", Renewed: "renewed",
	Released: "released", Withdrawn: "withdrawn", Inspected: "inspected", Reported: "reported",
	Written: "written", Value: "value", Null: "null", Repeated: "repeated",
}

// String returns the outcome's name in lower case.
func (o Outcome) String() string { return outcomeNames[o] }

// A Result is the result of a plain operation. Fields that its Outcome does not use are zero.
type Result struct {
	Outcome   Outcome
	Code      Code    // Failed
	Token     Token   // Granted, Renewed
	ExpiresAt Instant // Granted, Renewed
	Position  int     // Queued; 1 is next in line (Q1)
	Value     string  // Value
	Detail    *Detail // nil unless one of its fields applies
}

// Detail holds the rarely used fields of a [Result]. Exactly one is set.
type Detail struct {
	Victims []string    // Granted, Queued, Deadlocked; in abort order (D7)
	Lock    *LockView   // Inspected
	Client  *ClientView // Reported
	Tally   *Tally      // Repeated
}

// Victims returns the clients that the operation aborted, in abort order (D7).
func (r *Result) Victims() []string {
	if r.Detail == nil {
		return nil
	}
	return r.Detail.Victims
}

// Fail returns the result of an operation that failed with code.
func Fail(code Code) Result { return Result{Outcome: Failed, Code: code} }

// A LockView is the result of inspect.
type LockView struct {
	Holders []HolderView // in token order
	Queue   []WaiterView // oldest first
}

// A HolderView is a lease in a [LockView].
type HolderView struct {
	Client    string
	Mode      Mode
	Token     Token
	ExpiresAt Instant
}

// A WaiterView is a queued request in a [LockView].
type WaiterView struct {
	Client string
	Mode   Mode
}

// A ClientView is the result of status. The zero value describes an unregistered client (C3).
type ClientView struct {
	Age     Age
	Holds   []HoldView // in lock-name order
	Waiting string     // the lock that the client is queued for, if any
}

// A HoldView is a lease in a [ClientView].
type HoldView struct {
	Lock      string
	Mode      Mode
	Token     Token
	ExpiresAt Instant
}
