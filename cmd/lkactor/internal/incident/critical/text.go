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

// Text describes the path in whole lines.
func (p *Path) Text() string {
	var b strings.Builder
	clock := func(t time.Time) string { return t.Format(time.DateTime) }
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

	order := "follows the graph"
	if slices.ContainsFunc(p.Steps, func(s Step) bool { return !s.Task }) {
		order = "is inferred from their locks"
	}
	fmt.Fprintf(&b, "\nThis covers %s to %s. The order of the jobs %s.\n", clock(p.From), clock(p.To), order)
	if slices.ContainsFunc(rows, func(s Step) bool { return s.Guess }) {
		b.WriteString("? marks a guess: no lock links that job to the job before it.\n")
	}
	if len(rows) < len(p.Steps) {
		fmt.Fprintf(&b, "The table shows the %d longest jobs of the path. Use --json to see all of them.\n", len(rows))
	}
	if p.OpenJobs > 0 {
		fmt.Fprintf(&b, "The run was still in progress at that time: %s had not ended, so the path may change.\n",
			english.Plural(p.OpenJobs, "job", ""))
	}
	if p.BeganEarlier {
		b.WriteString("The run began earlier. Its start is before --from, or missing from the history.\n")
	}
	for _, gap := range p.Gaps {
		fmt.Fprintf(&b, "The history has a gap from %s to %s, so jobs may be missing or count twice.\n",
			clock(gap.From), clock(gap.To))
	}
	hasGap := slices.ContainsFunc(p.Gaps, func(gap Period) bool { return gap.To.After(p.From) && gap.From.Before(p.To) })
	if p.Between > p.Total/10 && !hasGap {
		b.WriteString("Between jobs, the next job of the path had not been submitted, or a Go client was holding it\n" +
			"back behind a long queue. If the prefix matches several runs, select one with --from and --to.\n")
	}
	return b.String()
}

// String rounds to tenths of a second, or to seconds for a minute or more.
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
	if p.Restart > 0 {
		parts = append(parts, part{p.Restart, "from a crash or stop until the run resumed"})
	}
	named := min(len(p.Waits), maxNamedLocks)
	for _, w := range p.Waits[:named] {
		parts = append(parts, part{w.Seconds, "waiting for " + escape.Terminal(w.Lock)})
	}
	if others := p.Waits[named:]; len(others) > 0 {
		rest := part{what: "waiting for " + english.Plural(len(others), "other lock", "")}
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
