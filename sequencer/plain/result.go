package plain

import "github.com/leasekeeper/lkactor/lockactor/lease"

// An Outcome is the shape of a [Result].
type Outcome uint8

// The outcomes, with their form in JSON.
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

var labels = [...]string{
	Granted:    "granted",
	Queued:     "queued",
	Deadlocked: "deadlock",
	Renewed:    "renewed",
	Released:   "released",
	Withdrawn:  "withdrawn",
	Written:    "ok",
	Value:      "other", // null
	Inspected:  "other",
	Reported:   "other",
	Repeated:   "other",
}

// A Result is the result of an [Operation] in a plain log. Fields that its Outcome does not use are
// zero.
type Result struct {
	Outcome   Outcome
	Code      Code          // Failed
	Token     lease.Token   // Granted, Renewed
	ExpiresAt lease.Instant // Granted, Renewed
	Position  int           // Queued: 1 is next in line (Q1)
	Victims   []string      // Granted, Queued, Deadlocked: the aborted clients, in order (D7)
	Value     string        // Value: empty if the key has none

	Leases []lease.Entry // Inspected: in token order; Reported: in lock-name order
	Queue  []lease.Entry // Inspected: oldest first; Reported: the client's request, if any
	Age    lease.Age     // Reported: zero if the client is not registered (C3)

	Tally   map[string]int // Repeated: the number of runs by [Result.Label]
	Aborted int            // Repeated: the number of victims in all runs
}

// Label returns the key under which a repeat counts r (R2): the result itself if it is a string,
// its first element if it is a list, and otherwise "other".
func (r *Result) Label() string {
	switch {
	case r.Outcome == Failed:
		return failureTexts[r.Code]
	case r.Value != "":
		return r.Value
	}
	return labels[r.Outcome]
}
