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
	Written                   // "ok"
	Value                     // the value read, or null
	Inspected                 // {"holders": …, "queue": …}
	Reported                  // {"age": …, "holds": …, "waiting": …}
	Repeated                  // {"ops": …, "results": …}
)

// A Result is the result of a plain operation. Fields that its Outcome does not use are zero.
type Result struct {
	Outcome   Outcome
	Code      Code     // Failed
	Token     Token    // Granted, Renewed
	ExpiresAt Instant  // Granted, Renewed
	Position  int      // Queued: 1 is next in line (Q1)
	Victims   []string // Granted, Queued, Deadlocked: the aborted clients, in order (D7)
	Value     string   // Value: empty if the key has none

	Leases []Lease // Inspected: in token order; Reported: in lock-name order
	Queue  []Lease // Inspected: oldest first; Reported: the client's request, if any
	Age    Age     // Reported: zero if the client is not registered (C3)

	Tally   map[string]int // Repeated: the number of runs by label (R2)
	Aborted int            // Repeated: the number of victims in all runs
}
