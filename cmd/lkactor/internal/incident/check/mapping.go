package check

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// facts are the names of the values that a mapping can extract.
var facts = strings.Fields("event time lock owner clock thread mode holder token ttl ttl_ms expires")

// A Mapping tells the parser where to find facts and how to recognize events. A fact that it
// omits is read from the field of the same name. The zero value is an empty mapping.
type Mapping struct {
	sources map[string][]source // alternatives; the first that yields a value wins
}

// A source is the right-hand side of NAME=SOURCE.
type source struct {
	constant string
	parts    []string // fields or other mapped names; none means the whole entry
	pattern  *regexp.Regexp
}

// ParseMapping parses specs of the form NAME=SOURCE. NAME is a fact, an event, or a helper that
// another source uses. SOURCE is FIELD, A+B, ~REGEXP, FIELD~REGEXP or =TEXT.
func ParseMapping(specs []string) (Mapping, error) {
	m := Mapping{sources: make(map[string][]source)}
	used := slices.Clone(facts)
	for _, kind := range eventKinds {
		used = append(used, string(kind))
	}
	known := strings.Join(used, ", ")
	for _, spec := range specs {
		name, text, _ := strings.Cut(spec, "=")
		// "=" and "~" only introduce a constant and a pattern, so they are no source by themselves.
		emptySource := strings.Trim(text, "=~") == ""
		if name == "" || emptySource {
			return m, fmt.Errorf("%q must have the form NAME=SOURCE, such as lock=data.key", spec)
		}
		s, err := parseSource(text)
		if err != nil {
			return m, fmt.Errorf("%s: %w", name, err)
		}
		m.sources[name] = append(m.sources[name], s)
		used = append(used, s.parts...)
	}
	for _, spec := range specs {
		name, _, _ := strings.Cut(spec, "=")
		if !slices.Contains(used, name) {
			return m, fmt.Errorf("unknown name %q; use it in another SOURCE, or choose from %s", name, known)
		}
	}
	return m, nil
}

func parseSource(text string) (s source, err error) {
	if constant, ok := strings.CutPrefix(text, "="); ok {
		return source{constant: constant}, nil
	}
	fields, pattern, hasPattern := strings.Cut(text, "~")
	if fields != "" {
		s.parts = strings.Split(fields, "+")
	}
	if hasPattern {
		s.pattern, err = regexp.Compile(pattern)
	}
	return s, err
}

func (m Mapping) has(name string) bool { return m.sources[name] != nil }

func (m Mapping) isEmpty() bool { return len(m.sources) == 0 }

// definesEvents reports whether m has a source for any event other than "ignore".
func (m Mapping) definesEvents() bool {
	for _, kind := range eventKinds {
		if kind != ignored && m.has(string(kind)) {
			return true
		}
	}
	return false
}

// fact returns the value of a fact in e, or "".
func (m Mapping) fact(e *entry, name string) string {
	if m.has(name) {
		return m.get(e, name)
	}
	return e.field(name)
}

// get returns the value of a mapped name in e, or "". outer lists the names that are being
// resolved. A name that appears in its own source refers to the log field of that name.
func (m Mapping) get(e *entry, name string, outer ...string) string {
	for _, s := range m.sources[name] {
		resolving := append(outer, name)
		value := m.evaluate(e, s, resolving)
		if value != "" {
			return value
		}
	}
	return ""
}

func (m Mapping) evaluate(e *entry, s source, outer []string) string {
	var values []string
	for _, part := range s.parts {
		value := e.field(part)
		if m.has(part) && !slices.Contains(outer, part) {
			value = m.get(e, part, outer...)
		}
		if value == "" {
			return ""
		}
		values = append(values, value)
	}

	text := e.Text
	switch {
	case s.constant != "":
		text = s.constant
	case len(values) > 0:
		text = strings.Join(values, "/")
	}
	if s.pattern == nil {
		return text
	}
	match := s.pattern.FindStringSubmatch(text)
	if match == nil {
		return ""
	}
	for _, group := range match[1:] {
		if group != "" {
			return group
		}
	}
	return match[0]
}

// kind returns the first mapped event that e matches, or else the event that its "event" fact
// names, or "". The fact cannot name an event that has its own source.
func (m Mapping) kind(e *entry) eventKind {
	for _, kind := range eventKinds {
		if value := m.get(e, string(kind)); value != "" && value != "false" {
			return kind
		}
	}
	name := m.fact(e, "event")
	if slices.Contains(eventKinds, eventKind(name)) && !m.has(name) {
		return eventKind(name)
	}
	return ""
}
