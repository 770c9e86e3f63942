package check

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/trace"
)

// A Verdict is the overall result of checking a log's recorded results against the rules. It
// follows from the findings. A problem is a result that breaks a rule. A doubt is a reason why the
// log might not show a problem, such as a missing result.
type Verdict string

// The verdicts. A problem outranks any doubt.
const (
	NoneFound     Verdict = "none_found"
	ProblemsFound Verdict = "problems_found"
	Inconclusive  Verdict = "inconclusive"
)

// A Kind classifies a [Finding].
type Kind string

// Kinds of problems.
const (
	TwoHolders  Kind = "two_holders"
	Overtaken   Kind = "overtaken"
	ExpiredUse  Kind = "expired_lease_used"
	NotHolder   Kind = "not_holder"
	TokenReused Kind = "token_reused"
	StaleWrite  Kind = "stale_write"
	Deadlock    Kind = "deadlock"
	WrongResult Kind = "wrong_result" // any other difference from the rules
)

// Kinds of doubts.
const (
	NoContention Kind = "no_contention"
	MissingFact  Kind = "missing_fact" // an operation has no recorded result
	Truncated    Kind = "truncated"    // there are more results than operations
)

const (
	maxFindings = 1000 // of each severity; further ones are counted by kind, without their lock
	maxRepeats  = 3
	maxPrinted  = 10 // findings of each severity, and names, in the text of a report
)

// A Report is the result of [Run].
type Report struct {
	Verdict          Verdict        `json:"verdict"`
	Operations       int            `json:"operations"`
	OperationsByName map[string]int `json:"operations_by_name"`
	Locks            []string       `json:"locks"`
	Clients          []string       `json:"clients"`

	Problems []*Finding `json:"problems"`
	Doubts   []*Finding `json:"doubts"`
	// Notes qualify the verdict without changing it.
	Notes []string `json:"notes"`

	locks     map[string]string // the first client that requested each, if any
	clients   map[string]bool
	groups    map[group]*Finding
	contended bool // two clients have requested one lock
}

// A Finding is a problem or a doubt. It describes the first occurrence of its kind on its lock.
type Finding struct {
	Kind    Kind   `json:"kind"`
	Lock    string `json:"lock,omitzero"`
	Rule    string `json:"rule,omitzero"` // from docs/reference/rules.md
	Message string `json:"message"`
	Count   int    `json:"count"`
	Lines   []Line `json:"lines"`
	// Repeats has one line for each of the next few occurrences.
	Repeats []Line `json:"repeats"`
}

// A Line is the operation that a finding concerns.
type Line struct {
	File      string `json:"file"`
	Operation int64  `json:"operation"` // counted from 1
	Text      string `json:"text"`
}

type group struct {
	kind Kind
	key  string
}

func newReport() *Report {
	return &Report{
		OperationsByName: make(map[string]int),
		locks:            make(map[string]string),
		clients:          make(map[string]bool),
		groups:           make(map[group]*Finding),
	}
}

// count records an operation.
func (r *Report) count(name, lock, client string) {
	r.OperationsByName[name]++
	if _, known := r.locks[lock]; !known {
		r.locks[lock] = ""
	}
	r.clients[client] = true
}

// contend records that client competed for lock.
func (r *Report) contend(lock, client string) {
	if r.locks[lock] == "" {
		r.locks[lock] = client
	}
	if r.locks[lock] != client {
		r.contended = true
	}
}

// add records an occurrence of f.
func (r *Report) add(problem bool, f Finding) {
	list := &r.Doubts
	if problem {
		list = &r.Problems
	}
	g := group{kind: f.Kind, key: f.Rule + " " + f.Lock}
	if r.groups[g] == nil && len(*list) >= maxFindings {
		g.key = ""
	}

	first := r.groups[g]
	if first == nil {
		first = new(f)
		r.groups[g] = first
		*list = append(*list, first)
	} else if len(first.Repeats) < maxRepeats {
		first.Repeats = append(first.Repeats, f.Lines...)
	}
	first.Count++
}

func (r *Report) doubt(kind Kind, message string, lines ...Line) {
	r.add(false, Finding{Kind: kind, Message: message, Lines: lines})
}

func (r *Report) note(text string) {
	if !slices.Contains(r.Notes, text) {
		r.Notes = append(r.Notes, text)
	}
}

// finish fills in the verdict and the lists of names.
func (r *Report) finish() *Report {
	delete(r.locks, "")
	delete(r.clients, "")
	r.Locks = slices.Sorted(maps.Keys(r.locks))
	r.Clients = slices.Sorted(maps.Keys(r.clients))

	if !r.contended && len(r.Problems) == 0 {
		r.doubt(NoContention, "No lock was requested by two different clients, so a conflict could not have been seen.")
	}
	switch {
	case len(r.Problems) > 0:
		r.Verdict = ProblemsFound
	case len(r.Doubts) > 0:
		r.Verdict = Inconclusive
	default:
		r.Verdict = NoneFound
	}
	return r
}

// String formats the report for a terminal. The last line is the verdict.
func (r *Report) String() string {
	var b strings.Builder
	var counts []string
	for _, name := range slices.Sorted(maps.Keys(r.OperationsByName)) {
		counts = append(counts, fmt.Sprintf("%d %s", r.OperationsByName[name], name))
	}
	countList := cmp.Or(strings.Join(counts, ", "), "none")
	fmt.Fprintf(&b, "Operations: %s\nLocks:      %s\nClients:    %s\n",
		countList, listNames(r.Locks), listNames(r.Clients))

	writeFindings(&b, "PROBLEM", r.Problems)
	writeFindings(&b, "DOUBT", r.Doubts)
	for _, note := range r.Notes {
		fmt.Fprintf(&b, "\nNote: %s\n", note)
	}

	switch r.Verdict {
	case ProblemsFound:
		fmt.Fprintf(&b, "\n%s found.\n", english.Plural(len(r.Problems), "problem", ""))
	case Inconclusive:
		b.WriteString("\nInconclusive: this log neither proves a fault nor rules one out.\n")
	default:
		b.WriteString("\nNo problems found.\n")
	}
	return escape.Message(b.String())
}

func writeFindings(b *strings.Builder, severity string, findings []*Finding) {
	for _, f := range findings[:min(len(findings), maxPrinted)] {
		fmt.Fprintf(b, "\n%s: %s", severity, strings.ReplaceAll(string(f.Kind), "_", " "))
		if f.Lock != "" {
			fmt.Fprintf(b, " on %s", escape.Terminal(f.Lock))
		}
		if f.Rule != "" {
			fmt.Fprintf(b, " (rule %s)", f.Rule)
		}
		if f.Count > 1 {
			fmt.Fprintf(b, ", %d times", f.Count)
		}
		fmt.Fprintf(b, "\n  %s\n", f.Message)
		for _, line := range f.Lines {
			fmt.Fprintf(b, "    %s\n", line)
		}
		for _, line := range f.Repeats {
			fmt.Fprintf(b, "    again at %s\n", line)
		}
	}
	if len(findings) > maxPrinted {
		fmt.Fprintf(b, "\n... and %d more; --json lists them.\n", len(findings)-maxPrinted)
	}
}

func listNames(names []string) string {
	var shown []string
	for _, name := range names[:min(len(names), maxPrinted)] {
		shown = append(shown, escape.Terminal(name))
	}
	if len(names) > maxPrinted {
		shown = append(shown, fmt.Sprintf("and %d more", len(names)-maxPrinted))
	}
	return cmp.Or(strings.Join(shown, ", "), "none")
}

// String returns "FILE #OPERATION: TEXT".
func (l Line) String() string {
	return fmt.Sprintf("%s #%d: %s", l.File, l.Operation, trace.Excerpt(l.Text))
}
