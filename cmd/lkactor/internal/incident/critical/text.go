package critical

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
)

// These limits keep the answer on the first screen.
const (
	maxNamedLocks = 3
	maxRows       = 15
	barWidth      = 24
)

// Text describes the path in whole lines, with times in the given zone.
func (p *Path) Text(zone *time.Location) string {
	var b strings.Builder
	clock := func(t time.Time) string { return t.In(zone).Format(time.DateTime) }
	verb := "took"
	if p.OpenJobs > 0 {
		verb = "has taken"
	}
	fmt.Fprintf(&b, "%s %s %v, with %s. Its critical path has %d:\n\n",
		escape.Terminal(p.Prefix), verb, p.Total, english.Plural(p.JobCount, "job", ""), len(p.Steps))
	p.writeParts(&b)
	b.WriteString("\n")
	rows := p.rows()
	p.writeTable(&b, rows)

	fmt.Fprintf(&b, "\nThis covers %s to %s. The order of the jobs is inferred from their locks.\n", clock(p.From), clock(p.To))
	if slices.ContainsFunc(rows, func(s Step) bool { return s.Guess }) {
		b.WriteString("? marks a guess: no lock links that job to the job before it.\n")
	}
	if len(rows) < len(p.Steps) {
		fmt.Fprintf(&b, "The table has only the %d longest jobs of the path, and --json has all.\n", len(rows))
	}
	if p.OpenJobs > 0 {
		fmt.Fprintf(&b, "The run was still in progress then: %s had not ended, so the path may change.\n",
			english.Plural(p.OpenJobs, "job", ""))
	}
	if p.BeganEarlier {
		b.WriteString("The run began earlier. Its start is before --from, or missing from the history.\n")
	}
	for _, gap := range p.Gaps {
		fmt.Fprintf(&b, "The history has a gap until %s, so jobs may be missing or count twice.\n", clock(gap.To))
	}
	if p.Between > p.Total/10 {
		b.WriteString("The time between jobs includes any wait in a Go client's backlog, usually for the same locks.\n")
	}
	if p.Between > p.Total/2 {
		b.WriteString("If the prefix matches several runs, select one with --from and --to.\n")
	}
	return b.String()
}

// String returns tenths of a second, or whole seconds from a minute on.
func (s Seconds) String() string {
	d := time.Duration(s)
	if d < time.Minute {
		return fmt.Sprintf("%.1fs", d.Seconds())
	}
	return d.Round(time.Second).String()
}

// writeParts writes where the time went, largest part first.
func (p *Path) writeParts(b *strings.Builder) {
	type part struct {
		time Seconds
		what string
	}
	parts := []part{{p.Worked, "working"}, {p.Between, "between jobs"}}
	others := p.Waits
	// A lock gets its own line if it matters, or if it is the only one that remains.
	for named := 0; len(others) == 1 || len(others) > 0 && named < maxNamedLocks && others[0].Seconds >= p.Total/20; named++ {
		parts = append(parts, part{others[0].Seconds, "waiting for " + escape.Terminal(others[0].Lock)})
		others = others[1:]
	}
	if len(others) > 0 {
		rest := part{what: fmt.Sprintf("waiting for %d other locks", len(others))}
		if len(others) == len(p.Waits) {
			rest.what = fmt.Sprintf("waiting for %d locks", len(others))
		}
		for _, w := range others {
			rest.time += w.Seconds
		}
		parts = append(parts, rest)
	}
	slices.SortStableFunc(parts, func(a, b part) int { return cmp.Compare(b.time, a.time) })
	for _, part := range parts {
		fmt.Fprintf(b, "%8v %3.0f%%  %s\n", part.time, 100*float64(part.time)/float64(max(p.Total, 1)), part.what)
	}
}

// rows returns the longest steps, oldest first.
func (p *Path) rows() []Step {
	if len(p.Steps) <= maxRows {
		return p.Steps
	}
	rows := slices.Clone(p.Steps)
	slices.SortStableFunc(rows, func(a, b Step) int { return cmp.Compare(b.length(), a.length()) })
	rows = rows[:maxRows]
	slices.SortStableFunc(rows, func(a, b Step) int { return a.From.Compare(b.From) })
	return rows
}

func (p *Path) writeTable(b *strings.Builder, rows []Step) {
	w := tabwriter.NewWriter(b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "JOB\t WAITED\t WORKED\tLONGEST WAIT\t█ works, ░ waits")
	for _, s := range rows {
		name := escape.Terminal(s.Name)
		if s.Guess {
			name += " ?"
		}
		lock := ""
		if len(s.Waits) > 0 {
			lock = escape.Terminal(s.Waits[0].Lock)
		}
		fmt.Fprintf(w, "%s\t%7v\t%7v\t%s\t%s\n", name, s.Waited, s.Worked, lock, p.bar(s))
	}
	w.Flush()
}

// bar draws a step on the time axis of the run. Even the shortest step gets one cell.
func (p *Path) bar(s Step) string {
	cell := func(t time.Time) int {
		return int(barWidth*float64(t.Sub(p.From))/float64(max(p.Total, 1)) + 0.5)
	}
	first := min(cell(s.From), barWidth-1)
	cells := []rune(strings.Repeat(" ", first) + strings.Repeat("█", max(cell(s.To)-first, 1)))
	for _, w := range s.stays {
		for i := cell(w.From); i < cell(w.To); i++ {
			cells[i] = '░'
		}
	}
	return string(cells)
}
