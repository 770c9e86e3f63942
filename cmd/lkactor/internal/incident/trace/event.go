// Package trace runs a plain log or a history file and describes what happened: which expiry led
// to a grant, which write made another one stale, which cycle caused an abort.
//
// Events come from the state machine, so no rule is implemented twice. The package only remembers
// enough of the past to put each event into a sentence.
package trace

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// A Kind is the type of an [Event]. The values appear in JSON output.
type Kind string

// Events of every log.
const (
	Queued     Kind = "queued"
	Granted    Kind = "granted"
	Renewed    Kind = "renewed"
	Released   Kind = "released" // a lease ended before its expiry
	Expired    Kind = "expired"
	Withdrawn  Kind = "withdrawn" // a request left the queue without a grant
	Deadlock   Kind = "deadlock"  // a victim was chosen; its losses follow (D4)
	Wrote      Kind = "wrote"
	StaleWrite Kind = "stale_write" // the store rejected a write (F1)
	Failed     Kind = "failed"      // any other operation was rejected
)

// Events of plain logs only.
const (
	Aborted Kind = "aborted" // a victim was unregistered (D5)
	Result  Kind = "result"  // a read, inspect, status or repeat returned
)

// Events of history files only.
const (
	SessionOpened  Kind = "session_opened"
	SessionEnded   Kind = "session_ended"
	Revoked        Kind = "revoked" // the lease is still held, but can no longer be extended (N9)
	MinHoldStarted Kind = "min_hold_started"
	MinHoldEnded   Kind = "min_hold_ended"
)

// An Event is a change of state or the result of an operation.
type Event struct {
	Kind Kind `json:"event"`
	Position
	At      Time        `json:"at"` // when it took effect, which may be before its operation (T3)
	Lock    string      `json:"lock,omitzero"`
	Client  string      `json:"client,omitzero"` // for a write, the client that was granted its token
	Token   lease.Token `json:"token,omitzero"`
	Shared  bool        `json:"shared,omitzero"`
	Expires Time        `json:"expires_at,omitzero"` // unset if only the session limits the lease
	Text    string      `json:"text"`                // a sentence, safe to print on a terminal
	Cycle   []string    `json:"cycle,omitzero"`      // for a deadlock, one sentence per wait

	// Locks and Clients list the others involved in a deadlock or a stale write.
	Locks   []string `json:"-"`
	Clients []string `json:"-"`
}

// IsProblem reports whether e is a stale write or a deadlock.
func (e *Event) IsProblem() bool { return e.Kind == StaleWrite || e.Kind == Deadlock }

// Involves reports whether e concerns both the lock and the client. An empty name matches any.
// In a history file, a client name also matches the sessions NAME#AGE.
func (e *Event) Involves(lock, client string) bool {
	isClient := func(name string) bool {
		return name == client || e.At.IsWall() && strings.HasPrefix(name, client+"#")
	}
	return (lock == "" || e.Lock == lock || slices.Contains(e.Locks, lock)) &&
		(client == "" || isClient(e.Client) || slices.ContainsFunc(e.Clients, isClient))
}

// String formats e as one line, or as several for a deadlock, without a final newline.
func (e *Event) String() string {
	text := fmt.Sprintf("%6s  %-5s ", e.At, e.Position)
	indent := "\n" + strings.Repeat(" ", len(text)+2)
	if e.Lock != "" {
		text += escape.Terminal(e.Lock) + ": "
	}
	return strings.Join(append([]string{text + e.Text}, e.Cycle...), indent)
}

// A Position identifies the operation that caused an event.
type Position struct {
	Operation int64 `json:"operation"`    // from 1; 0 is the snapshot of a history file
	Run       int64 `json:"run,omitzero"` // the run of a repeat, from 1
}

// String returns "#7", or "#7.3" for the third run of a repeat.
func (p Position) String() string {
	if p.Run > 0 {
		return fmt.Sprintf("#%d.%d", p.Operation, p.Run)
	}
	return fmt.Sprintf("#%d", p.Operation)
}

// A Time is a timestamp of a plain log, or a wall-clock time from a history file. The zero value
// is unset, like the clock before the first valid operation (O4).
type Time struct {
	Instant lease.Instant
	Wall    time.Time // in UTC; zero in a plain log
	Valid   bool
}

// IsWall reports whether t comes from a history file.
func (t Time) IsWall() bool { return !t.Wall.IsZero() }

// Seconds returns the timestamp or the Unix time. It may lose precision.
func (t Time) Seconds() float64 {
	if t.IsWall() {
		return float64(t.Wall.UnixMicro()) / 1e6
	}
	return float64(t.Instant)
}

// String returns the timestamp, the time in RFC 3339 with milliseconds, or "-".
func (t Time) String() string {
	switch {
	case !t.Valid:
		return "-"
	case t.IsWall():
		return t.Wall.Format("2006-01-02T15:04:05.000Z")
	}
	return strconv.FormatInt(int64(t.Instant), 10)
}

// MarshalJSON encodes t as a number, an RFC 3339 string or null.
func (t Time) MarshalJSON() ([]byte, error) {
	switch {
	case !t.Valid:
		return []byte("null"), nil
	case t.IsWall():
		return t.Wall.MarshalJSON()
	}
	return []byte(t.String()), nil
}
