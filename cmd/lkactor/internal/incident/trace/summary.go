package trace

import (
	"fmt"
	"strings"

	"github.com/dustin/go-humanize/english"
)

// A Summary counts events. The zero value is ready to use.
type Summary struct {
	Events      int
	First, Last Time

	locks, clients map[string]bool
	counts         map[Kind]int
	problems       []*Event // the first of each kind
}

// Add counts e.
func (s *Summary) Add(e *Event) {
	if s.Events == 0 {
		s.locks, s.clients, s.counts = make(map[string]bool), make(map[string]bool), make(map[Kind]int)
	}
	if !s.First.Valid {
		s.First = e.At
	}
	s.Last = e.At
	if e.Lock != "" {
		s.locks[e.Lock] = true
	}
	if e.Client != "" {
		s.clients[e.Client] = true
	}
	if e.IsProblem() && s.counts[e.Kind] == 0 {
		s.problems = append(s.problems, e)
	}
	s.Events++
	s.counts[e.Kind]++
}

// Scope returns a line such as "13 events, 3 clients, 1 lock, from 0 to 56".
func (s *Summary) Scope() string {
	return fmt.Sprintf("%s, %s, %s, from %s to %s", english.Plural(s.Events, "event", ""),
		english.Plural(len(s.clients), "client", ""), english.Plural(len(s.locks), "lock", ""), s.First, s.Last)
}

// String returns the scope, the totals and the first problem of each kind, on separate lines.
func (s *Summary) String() string {
	lines := []string{s.Scope(), strings.Join([]string{
		english.Plural(s.counts[Granted], "grant", ""),
		english.Plural(s.counts[Expired], "expiry", "expiries"),
		english.Plural(s.counts[Failed], "rejected request", ""),
		english.Plural(s.counts[StaleWrite], "stale write", ""),
		english.Plural(s.counts[Deadlock], "deadlock", ""),
	}, ", ")}
	for _, e := range s.problems {
		name := strings.ReplaceAll(string(e.Kind), "_", " ")
		lines = append(lines, fmt.Sprintf("First %s: %s at %s", name, e.Position, e.At))
	}
	return strings.Join(lines, "\n")
}
