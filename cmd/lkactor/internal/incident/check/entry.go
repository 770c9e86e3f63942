package check

import (
	"cmp"
	"encoding/csv"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
)

// An entry is one record of a log, usually a line.
type entry struct {
	Line
	reader *reader

	// The remaining fields are set by parse.
	parsed bool
	stamp
	ambiguous bool // the entry has conflicting timestamps
	fields    []field
}

// A field is a JSON value, a key=value pair or a CSV column.
type field struct {
	path  string // as written, with dots between the levels of JSON
	value string
}

var (
	pairPattern = lazy(`([A-Za-z_@][\w.@-]*)=("(?:[^"\\]|\\.)*"|'[^']*'|[^\s,;)\]}]*)`)
	columnName  = lazy(`^ *[A-Za-z_@][\w.@-]*( [\w()]+){0,2} *$`)
	delimiters  = []rune{',', ';', '\t', '|'}
)

// parse splits the entry into its parts. It is idempotent.
func (e *entry) parse() {
	if e.parsed {
		return
	}
	e.parsed = true
	r := e.reader
	text := ""
	if r.table != nil {
		for i, value := range splitColumns(e.Text, r.table.delimiter) {
			if i < len(r.table.names) {
				e.addField(strings.TrimSpace(r.table.names[i]), value)
			}
		}
	} else {
		text = e.addText(e.Text)
	}

	e.stamp = r.times.find(r.mapping.fact(e, "time"))
	if e.form == noTimestamp && !r.mapping.has("time") {
		e.findTime(text)
	}
	if e.form != noTimestamp {
		r.times.previous = e.time
	}
}

// findTime sets the entry's time from the text outside the fields, or else from a field. A second
// timestamp can add precision. If it disagrees with the first, the entry is marked as ambiguous.
func (e *entry) findTime(text string) {
	const (
		tolerance = 2 * time.Second
		day       = 24 * time.Hour
	)
	mapping := e.reader.mapping
	expires := mapping.fact(e, "expires")
	consider := func(text string) {
		if expires != "" {
			text = strings.Replace(text, expires, "", 1)
		}
		s := e.reader.times.find(text)
		if s.form == noTimestamp {
			return
		}

		timeOfDay := func(t time.Time) time.Duration { return t.Sub(t.Truncate(day)) }
		sameForm := s.form == e.form
		clockDiffers := (timeOfDay(s.time) - timeOfDay(e.time)).Abs() > tolerance
		dateDiffers := sameForm && s.time.Sub(e.time).Abs() > tolerance
		mayAddFraction := sameForm && e.time.Nanosecond() == 0
		switch {
		case e.form != noTimestamp && (clockDiffers || dateDiffers):
			e.ambiguous = true
		case s.form > e.form || mayAddFraction:
			e.stamp = s
		}
	}
	consider(text)
	// A token or a name can look like an epoch time.
	others := []string{mapping.fact(e, "token"), mapping.fact(e, "lock"), mapping.fact(e, "owner")}
	for _, f := range e.fields {
		if !slices.Contains(others, f.value) {
			consider(f.value)
		}
	}
}

// addText adds the JSON object and the key=value pairs in text to the fields, and returns the rest.
func (e *entry) addText(text string) string {
	if i := strings.Index(text, `{"`); i >= 0 && jsontext.Value(text[i:]).IsValid(lenientJSON) {
		e.addJSON("", text[i:])
		text = text[:i]
	}
	if strings.Contains(text, "=") {
		text = pairPattern.get().ReplaceAllStringFunc(text, func(pair string) string {
			path, value, _ := strings.Cut(pair, "=")
			unquoted, err := strconv.Unquote(value)
			if err != nil {
				unquoted = strings.Trim(value, `'"`)
			}
			e.addField(path, unquoted)
			return ""
		})
	}
	return text
}

var lenientJSON = json.JoinOptions(jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))

// addJSON adds the values in text to the fields, with prefix before their paths.
func (e *entry) addJSON(prefix, text string) {
	d := jsontext.NewDecoder(strings.NewReader(text), lenientJSON)
	for {
		token, err := d.ReadToken()
		if err != nil {
			return
		}
		container, length := d.StackIndex(d.StackDepth())
		isName := container == '{' && length%2 == 1
		isScalar := strings.ContainsRune(`"0tf`, rune(token.Kind())) // a string, number, true or false
		if isName || !isScalar {
			continue
		}

		value := token.String()
		names := slices.Collect(d.StackPointer().Tokens())
		path := prefix + strings.Join(names, ".")
		e.addField(path, value)
		// Docker wraps each line of a program in a JSON string.
		if prefix == "" && strings.HasPrefix(value, `{"`) && jsontext.Value(value).IsValid(lenientJSON) {
			e.addJSON(path+".", value)
		}
	}
}

func (e *entry) addField(path, value string) {
	value = strings.TrimSpace(value)
	if value != "" {
		e.fields = append(e.fields, field{path, value})
	}
}

// field returns the value of the field that a mapping refers to. path is a field's path, a column
// number starting at 1, or "file".
func (e *entry) field(path string) string {
	for _, f := range e.fields {
		if f.path == path {
			return f.value
		}
	}
	if path == "file" {
		return sourceOf(e.File)
	}

	n, err := strconv.Atoi(path)
	if err != nil || n < 1 {
		return ""
	}
	columns := e.columns()
	if n > len(columns) {
		return ""
	}
	return strings.TrimSpace(columns[n-1])
}

// columns splits the entry at its most frequent delimiter.
func (e *entry) columns() []string {
	count := func(delimiter rune) int { return strings.Count(e.Text, string(delimiter)) }
	mostFrequent := slices.MaxFunc(delimiters, func(a, b rune) int {
		return cmp.Compare(count(a), count(b))
	})
	return splitColumns(e.Text, mostFrequent)
}

// A table describes the columns of a CSV file.
type table struct {
	delimiter rune
	names     []string
}

// parseHeader returns nil unless line consists of three or more column names.
func parseHeader(line string) *table {
	for _, delimiter := range delimiters {
		names := splitColumns(line, delimiter)
		isData := func(name string) bool { return !columnName.get().MatchString(name) }
		if len(names) >= 3 && !slices.ContainsFunc(names, isData) {
			return &table{delimiter, names}
		}
	}
	return nil
}

func splitColumns(line string, delimiter rune) []string {
	r := csv.NewReader(strings.NewReader(line))
	r.Comma = delimiter
	r.LazyQuotes = true
	r.TrimLeadingSpace = delimiter != '\t'
	columns, _ := r.Read() // with LazyQuotes, any line is valid
	return columns
}
