package incident

import (
	"fmt"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/trace"
)

const (
	// maxExamples is the number of losses with one cause that a digest shows in detail.
	maxExamples = 3
	// maxDetails is the number of events that a digest shows.
	maxDetails = 1000
)

// A digest holds back the events that "explain --problems" prints for a history, so that the summary
// can come first. The zero value is ready to use.
type digest struct {
	causes  trace.Causes
	events  strings.Builder
	shown   int
	omitted int
}

// add notes a problem, and reports whether the digest shows it.
func (d *digest) add(e *trace.Event) bool {
	if d.causes.Add(e) > maxExamples || d.shown == maxDetails {
		d.omitted++
		return false
	}
	d.shown++
	d.events.WriteString(e.String() + "\n")
	return true
}

// details returns the events after an empty line, or "" if there are none.
func (d *digest) details() string {
	if d.shown == 0 {
		return ""
	}
	text := "\n" + d.events.String()
	if d.omitted > 0 {
		text += fmt.Sprintf("and %s; select some with --session or --lock, or pass --json for all\n",
			english.Plural(d.omitted, "more event", ""))
	}
	return text
}
