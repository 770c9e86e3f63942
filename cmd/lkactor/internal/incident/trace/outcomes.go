package trace

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// An Outcome is how a job has ended, as its client has reported.
type Outcome struct {
	Kind     string `json:"kind"`
	ExitCode uint32 `json:"exit_code,omitzero"`
	Signal   uint32 `json:"signal,omitzero"`
	// Locks lists the locks that the job held at its end or had last asked for.
	Locks []string `json:"locks"`

	value lease.Outcome
}

// outcomeWords has the name in JSON and the verb for each kind of outcome.
var outcomeWords = [...]struct{ name, verb string }{
	lease.Succeeded: {"succeeded", "succeeded"},
	lease.Failed:    {"failed", "failed"},
	lease.Panicked:  {"panicked", "panicked"},
	lease.Canceled:  {"canceled", "was canceled"},
	lease.LeaseLost: {"lease_lost", "lost its lease"},
}

// IsFailure reports whether the job is known not to have succeeded. o may be nil.
func (o *Outcome) IsFailure() bool { return o != nil && o.value.IsFailure() }

// String returns a verb phrase, such as "failed with exit code 3".
func (o *Outcome) String() string {
	text := outcomeWords[o.value.Kind].verb
	if o.value.Kind != lease.Failed && (o.Signal != 0 || o.ExitCode != 0) {
		text += " and ended"
	}
	switch {
	case o.Signal != 0:
		text += fmt.Sprintf(" with signal %d", o.Signal)
	case o.ExitCode != 0:
		text += fmt.Sprintf(" with exit code %d", o.ExitCode)
	}
	return text
}

// setOutcome describes the end of a session by its job's outcome, unless that is unknown.
func (e *Event) setOutcome(o lease.Outcome) {
	if o.Kind == 0 {
		return
	}
	e.Outcome = &Outcome{Kind: outcomeWords[o.Kind].name, ExitCode: o.ExitCode, Signal: o.Signal, Locks: e.Locks, value: o}
	e.Text = fmt.Sprintf("job %s %s", describeClient(e.session), e.Outcome)
}

// Failures counts the failed jobs by name. The zero value is ready to use.
type Failures struct {
	byName   map[string]*failures
	lost     map[string]bool // the IDs of the sessions that have been counted for a lost lease
	reported bool            // a client has reported a failure
}

// failures has the failed jobs of one name.
type failures struct {
	name  string
	count int
	last  *Event
}

// Add counts e if it shows that a job has failed. A job whose lease is lost counts once, whether or
// not it can still report its outcome.
func (f *Failures) Add(e *Event) {
	if e.Loss == nil && e.Outcome == nil {
		return
	}
	if f.byName == nil {
		f.byName = make(map[string]*failures)
		f.lost = make(map[string]bool)
	}
	name := ownName(e.session)
	jobs := f.byName[name]
	if f.lost[e.SessionID] {
		if e.Outcome.IsFailure() {
			f.reported = true
			jobs.last = e
		}
		return
	}
	switch {
	case e.Loss != nil:
		f.lost[e.SessionID] = true
	case e.Outcome.IsFailure():
		f.reported = true
	default:
		return
	}
	if jobs == nil {
		jobs = &failures{name: name}
		f.byName[name] = jobs
	}
	jobs.count++
	jobs.last = e
}

// String returns a heading and a line for each name, with the most failures first. It returns "" if
// no client has reported a failure, because each lost lease is described anyway.
func (f *Failures) String() string {
	if !f.reported {
		return ""
	}
	var text strings.Builder
	text.WriteString("Failed jobs:\n")
	for _, jobs := range slices.SortedFunc(maps.Values(f.byName), func(a, b *failures) int {
		return cmp.Or(cmp.Compare(b.count, a.count), strings.Compare(a.name, b.name))
	}) {
		e := jobs.last
		place := e.At.String()
		if e.Host != "" {
			place += " on " + escape.Terminal(e.Host)
		}
		outcome := cmp.Or(e.Outcome, &Outcome{value: lease.Outcome{Kind: lease.LeaseLost}})
		fmt.Fprintf(&text, "  %s: %s; the last, at %s, %s\n",
			escape.Quoted(jobs.name), english.Plural(jobs.count, "time", ""), place, outcome)
	}
	return text.String()
}
