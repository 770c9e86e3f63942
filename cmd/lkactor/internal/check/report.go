package check

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/wording"
)

// Report is the check of one log: it counts what was understood, and says in words what was found.
type Report struct {
	*Reader
	Checker

	first         *Entry
	ownerless     *Event // the first event without an owner
	others        int    // entries that are no event
	locks, owners map[string]bool
	lacking       [kinds]map[string]int // how many events lack a fact
}

// Read reads the whole log.
func (r *Report) Read(ctx context.Context) error {
	r.locks, r.owners = map[string]bool{}, map[string]bool{}
	for ctx.Err() == nil {
		entry, err := r.Next()
		if err == io.EOF {
			break
		} else if err != nil {
			return err
		}
		r.first = cmp.Or(r.first, entry)
		event := r.mapping.Event(entry)
		entry.fields, entry.message = nil, "" // entries may be kept
		if event == nil {
			if r.others++; warns().MatchString(entry.Text) {
				r.warning = entry
			}
			continue
		}
		if !r.timed {
			event.Until = time.Time{}
		}
		r.count(event)
		r.Checker.See(event)
	}
	if r.first == nil {
		return errors.New("the log is empty")
	}
	return ctx.Err()
}

var warns = pattern(`\b(?:WARN(?:ING)?|ERROR|FATAL|CRITICAL)\b|\blevel"?[:=] ?"?(?i:warn|error|fatal)`)

func (r *Report) count(e *Event) {
	if r.lacking[e.Kind] == nil {
		r.lacking[e.Kind] = map[string]int{}
	}
	for _, fact := range e.Missing {
		r.lacking[e.Kind][fact]++
	}
	if e.Owner != "" {
		r.owners[strings.Clone(e.Owner)] = true
	} else if r.ownerless == nil {
		r.ownerless = e
	}
	if e.Lock != "" {
		r.locks[strings.Clone(e.Lock)] = true
	}
}

var nouns = [kinds]string{"write", "lost lock", "refusal", "queued request", "renewal", "release", "grant", "attempt"}

// summary says what was understood.
func (r *Report) summary() string {
	text := ""
	for _, k := range []Kind{Granted, Released, Renewed, Refused, Queued, Tried, Lost, Write} {
		if n := r.seen[k]; n > 0 || k == Granted && r.seen[Tried] == 0 {
			text += ", " + wording.Many(n, nouns[k])
		}
	}
	return fmt.Sprintf("%s of %s by %s, %s not understood", text[2:], wording.Many(len(r.locks), "lock"), wording.Many(len(r.owners), "owner"), wording.Many(r.others, "line"))
}

// notes say which events lack a fact that others have, since a mapping may be wrong, and whether the log is in order.
func (r *Report) notes() (notes string) {
	for _, fact := range facts {
		somewhere, some := false, ""
		for k, n := range r.seen {
			lack := r.lacking[k][fact]
			somewhere = somewhere || lack < n
			if lack > 0 && (lack < n || fact == "lock" || fact == "owner" && Kind(k) >= Renewed) {
				some += fmt.Sprintf("%d of %s without %s: see --map %s=...\n", lack, wording.Many(n, nouns[k]), fact, fact)
			}
		}
		if !somewhere {
			some = fmt.Sprintf("No event with %s: see --map %s=...\n", fact, fact)
		}
		notes += some
	}
	if len(r.owners) == 0 && r.ownerless != nil {
		notes += fmt.Sprintf("Without owners, most faults can't be seen. Who is it in line %d? Say --map owner=FIELD or --map owner='~REGEXP'\n  %s\n",
			r.ownerless.Line, shortened(r.ownerless.Text))
	}
	if !r.timed {
		notes += "No times were understood, so only the order of the lines counts: see --time and --map time=...\n"
	}
	if r.seen[Released] == 0 {
		notes += "No release was understood, so nobody can see whether a lock was handed over too early: see --map released=...\n"
	}
	if r.Back != nil && r.clocks == nil {
		notes += fmt.Sprintf("Line %d is older than the one before. If these are the logs of several machines, sort the lines by time first.\n", r.Back.Line)
	}
	return notes
}

// mostTold is how many findings of a kind are told in full.
const mostTold = 5

// Write tells what was understood and found, and whether anything was. Without a lock or a grant there is nothing to check.
func (r *Report) Write(to io.Writer, asJSON bool) (found bool, err error) {
	findings, notes := r.Findings(), r.notes()
	useful := r.seen[Granted]+r.seen[Tried] > 0 || r.seen[Write] > 0 && r.mapping.mapped("write")
	if len(findings) == 0 && (len(r.locks) == 0 || !useful) {
		return false, fmt.Errorf(`nothing to check: %s. Say where things stand, for example
  --map granted='~Got lock' --map released='~Released lock' --map lock='~lock (\S+)' --map owner='~worker (\S+)'
Line %d is
  %s`, r.summary(), r.first.Line, shortened(r.first.Text))
	}
	if !asJSON {
		fmt.Fprintf(to, "%s\n%s", r.summary(), notes)
		if len(findings) == 0 && notes == "" {
			fmt.Fprintln(to, "No fault found.")
		} else if len(findings) == 0 {
			fmt.Fprintln(to, "Nothing was found, but what is missing may hide a fault.")
		}
	}
	var told [faults]int
	for _, f := range findings {
		if told[f.Fault]++; asJSON {
			to.Write(f.json())
		} else if told[f.Fault] <= mostTold {
			fmt.Fprint(to, "\n", f.text())
		}
	}
	for fault, n := range told {
		if n > mostTold && !asJSON {
			fmt.Fprintf(to, "\n%d more times: %s. --json has them all.\n", n-mostTold, words[fault].title)
		}
	}
	return len(findings) > 0, nil
}

// words tell of a fault. A is who did it, B who was concerned, X and Y are their tokens, and T is a time; other capitals there are none. missing is what a missing
// line would show that could explain it.
var words = [faults]struct{ title, sentence, missing string }{
	TwoHolders: {"two holders at once", "A got the lock while B had it, and B went on as its holder", "another grant to B"},
	TokenReuse: {"a token used twice or going down", "token X was given after token Y, so the store can't tell an old holder from a new one", ""},
	OldWrite:   {"a write with an older token than one before", "token X was accepted after token Y: an old holder wrote over the work of a new one", ""},
	EarlyGrant: {"handed over before the lease ended", "A got the lock T before the lease of B ended", "the release by B"},
	Outlived:   {"a lease that outlived its ttl", "the lease of B had ended T before, and still counted", "a renewal by B, or another grant"},
	Stranger:   {"released by a stranger", "A released the lock while B held it", "a grant to A"},
	Overtaken:  {"a waiter overtaken", "A got the lock before B, who had waited for longer", "that A had queued before, or that B gave up"},
	ClockAhead: {"a clock ahead", "the clock of A is T ahead of that of B, or lines of the log come late", ""},
}

// why says what happened, and what a missing line would show that could explain it.
func (f *Finding) why() (sentence, missing string) {
	sentence, missing = words[f.Fault].sentence, words[f.Fault].missing
	switch {
	case f.Fault == TwoHolders && len(f.Lines) == 1:
		sentence, missing = "A acted as the holder while B had the lock", "a grant to A"
	case f.Fault == Stranger && f.By > 0:
		sentence, missing = "A released the lock T after its own lease had ended, while B held it", "another grant to A"
	}
	return f.tell(sentence), f.tell(missing)
}

// tell puts names and numbers into a sentence.
func (f *Finding) tell(sentence string) string {
	a, b := f.Lines[0], cmp.Or(f.Context, f.Lines[len(f.Lines)-1])
	who := func(e *Event) string {
		if f.Fault == ClockAhead {
			return escape.Terminal(clockOf(e))
		}
		return escape.Terminal(cmp.Or(e.Owner, "somebody"))
	}
	return strings.NewReplacer("A", who(a), "B", who(b), "X", fmt.Sprint(a.Token), "Y", fmt.Sprint(b.Token), "T", f.By.Round(time.Millisecond).String()).Replace(sentence)
}

// text shows a finding to people.
func (f *Finding) text() string {
	var b strings.Builder
	sentence, missing := f.why()
	if f.Lines[0].Time.Location() != noTime {
		b.WriteString(f.Lines[0].Time.Format("15:04:05.999  "))
	}
	fmt.Fprintf(&b, "%s  %s\n  %s.\n", strings.ToUpper(words[f.Fault].title), escape.Terminal(f.Lines[0].Lock), sentence)
	if f.Possible {
		fmt.Fprintf(&b, "  Only possible: a missing line could explain it, one that shows %s.\n", missing)
	}
	if f.Follows != nil {
		fmt.Fprintf(&b, "  From this follows: %s.\n", words[f.Follows.Fault].title)
	}
	if f.Warning != nil {
		fmt.Fprintf(&b, "  Shortly before, perhaps the cause:\n    line %d: %s\n", f.Warning.Line, shortened(f.Warning.Text))
	}
	if f.Context != nil {
		fmt.Fprintf(&b, "    line %d: %s\n", f.Context.Line, shortened(f.Context.Text))
	}
	for _, e := range f.Lines {
		fmt.Fprintf(&b, "  > line %d: %s\n", e.Line, shortened(e.Text))
	}
	if f.More > 0 {
		fmt.Fprintf(&b, "    More lines that follow from it: %d\n", f.More)
	}
	return b.String()
}

// longestShown is how many bytes of a line are shown.
const longestShown = 400

func shortened(text string) string {
	if len(text) > longestShown {
		text = strings.ToValidUTF8(text[:longestShown], "") + "..."
	}
	return escape.Message(text)
}

// json shows a finding to machines, on one line.
func (f *Finding) json() []byte {
	sentence, _ := f.why()
	lines := map[string]string{}
	for _, e := range f.Lines {
		lines[fmt.Sprint(e.Line)] = e.Text
	}
	members := map[string]any{
		"fault": words[f.Fault].title, "why": sentence, "lock": f.Lines[0].Lock, "possible": f.Possible, "lines": lines, "more": f.More,
	}
	if at := f.Lines[0].Time; at.Location() != noTime {
		members["time"] = at
	}
	text, err := json.Marshal(members, json.Deterministic(true), jsontext.AllowInvalidUTF8(true))
	if err != nil {
		panic(err) // there are strings and numbers in it
	}
	return append(escape.JSON(nil, text), '\n')
}
