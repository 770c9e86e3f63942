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
	lower  string // Text in lower case
	reader *reader

	// The remaining fields are set by parse.
	parsed bool
	stamp
	ambiguous bool // the entry has conflicting timestamps
	fields    []field
	prose     string // the free text and the message fields, without timestamps and other fields
}

// A field is a JSON value, a key=value pair or a CSV column.
type field struct {
	path  string // as written, with dots between the levels of JSON
	key   string // the last part of the path, in lower case and without punctuation
	value string
}

var (
	pairPattern = lazy(`([A-Za-z_@][\w.@-]*)=("(?:[^"\\]|\\.)*"|'[^']*'|[^\s,;)\]}]*)`)
	columnName  = lazy(`^ *[A-Za-z_@][\w.@-]*( [\w()]+){0,2} *$`)
	punctuation = strings.NewReplacer("_", "", "-", "", ".", "", "@", "", " ", "")
	delimiters  = []rune{',', ';', '\t', '|'}
)

// Field keys, in order of preference.
var (
	timeKeys = strings.Fields("time timestamp ts datetime eventtime realtimetimestamp " +
		"tsms timems timestampms asctime t at date")
	messageKeys = strings.Fields("msg message log text textpayload event action op operation type")
	resultKeys  = strings.Fields("result status outcome state success ok acquired granted")
)

// mentions reports whether the entry contains any of the lower-case strings. It is much cheaper
// than a regular expression.
func (e *entry) mentions(words ...string) bool {
	return slices.ContainsFunc(words, func(word string) bool { return strings.Contains(e.lower, word) })
}

// parse splits the entry into its parts. It is idempotent.
func (e *entry) parse() {
	if e.parsed {
		return
	}
	e.parsed = true
	r := e.reader
	if r.table != nil {
		for i, value := range splitColumns(e.Text, r.table.delimiter) {
			if i < len(r.table.names) {
				e.addField(r.table.names[i], value)
			}
		}
	} else {
		e.addText(e.Text)
	}
	text := e.prose
	for i := 0; i < len(e.fields); i++ { // a message may itself contain fields
		if slices.Contains(messageKeys, e.fields[i].key) {
			e.addText(e.fields[i].value)
		}
	}
	for _, f := range e.fields {
		switch isResult := slices.Contains(resultKeys, f.key); {
		case isResult && f.value == "true":
			e.prose += " ; " + f.key
		case isResult && f.value == "false":
			e.prose += " ; failed"
		case isResult:
			e.prose += " ; " + f.value
		case (f.key == "error" || f.key == "err") && !strings.Contains(f.value, "nil") && f.value != "false":
			e.prose += " ; failed"
		}
	}
	e.prose = timestampPattern.get().ReplaceAllString(e.prose, " ")

	if r.mapping.has("time") {
		e.stamp = r.times.find(r.mapping.get(e, "time"))
	} else {
		e.findTime(text)
	}
	if e.form != noTimestamp {
		r.times.previous = e.time
	}
}

// findTime sets the entry's time from the text outside the fields, or else from a field. A second
// timestamp can add precision. If it disagrees with the first, the entry is marked as ambiguous.
func (e *entry) findTime(text string) {
	const tolerance, day = 2 * time.Second, 24 * time.Hour
	consider := func(text string) {
		if e.mentions("until", "expires") {
			text = expiryPattern.get().ReplaceAllString(text, "")
		}
		s := e.reader.times.find(text)
		switch offset := (s.time.Sub(s.time.Truncate(day)) - e.time.Sub(e.time.Truncate(day))).Abs(); {
		case s.form == noTimestamp:
		case e.form != noTimestamp && (offset > tolerance || s.form == e.form && s.time.Sub(e.time).Abs() > tolerance):
			e.ambiguous = true
		case s.form > e.form || s.form == e.form && e.time.Nanosecond() == 0:
			e.stamp = s
		}
	}
	consider(text)
	for _, f := range e.fields {
		if slices.Contains(timeKeys, f.key) {
			consider(f.value)
		}
	}
	if e.form == noTimestamp {
		for _, f := range e.fields {
			if !slices.Contains(expiresKeys, f.key) {
				consider(f.value)
			}
		}
	}
}

// addText adds the JSON object or the key=value pairs in text to the fields, and the rest to the
// prose.
func (e *entry) addText(text string) {
	if i := strings.Index(text, `{"`); i >= 0 && jsontext.Value(text[i:]).IsValid(lenientJSON) {
		e.addJSON(text[i:])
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
	e.prose += " " + text
}

var lenientJSON = json.JoinOptions(jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))

func (e *entry) addJSON(text string) {
	d := jsontext.NewDecoder(strings.NewReader(text), lenientJSON)
	for token, err := d.ReadToken(); err == nil; token, err = d.ReadToken() {
		container, length := d.StackIndex(d.StackDepth())
		isName := container == '{' && length%2 == 1
		if !isName && strings.ContainsRune(`"0tf`, rune(token.Kind())) {
			value := token.String()
			e.addField(strings.Join(slices.Collect(d.StackPointer().Tokens()), "."), value)
		}
	}
}

func (e *entry) addField(path, value string) {
	key := strings.ToLower(punctuation.Replace(path))
	if !slices.Contains(lockKeys, key) { // lock.name is more specific than name
		key = strings.ToLower(punctuation.Replace(path[strings.LastIndex(path, ".")+1:]))
	}
	if value = strings.TrimSpace(value); value != "" {
		e.fields = append(e.fields, field{path, key, value})
	}
}

// lookup tries the keys in order and returns the value of the first matching field, or "".
func (e *entry) lookup(keys []string) string {
	for _, key := range keys {
		if i := slices.IndexFunc(e.fields, func(f field) bool { return f.key == key }); i >= 0 {
			return e.fields[i].value
		}
	}
	return ""
}

// field returns the value of the field that a mapping refers to. path is a field's path, a column
// number starting at 1, or "file".
func (e *entry) field(path string) string {
	if i := slices.IndexFunc(e.fields, func(f field) bool { return f.path == path }); i >= 0 {
		return e.fields[i].value
	}
	if path == "file" {
		return sourceOf(e.File)
	}
	if n, err := strconv.Atoi(path); err == nil && n > 0 && n <= len(e.columns()) {
		return strings.TrimSpace(e.columns()[n-1])
	}
	return ""
}

// columns splits the entry at its most frequent delimiter.
func (e *entry) columns() []string {
	return splitColumns(e.Text, slices.MaxFunc(delimiters, func(a, b rune) int {
		return cmp.Compare(strings.Count(e.Text, string(a)), strings.Count(e.Text, string(b)))
	}))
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
	r.Comma, r.LazyQuotes, r.TrimLeadingSpace = delimiter, true, delimiter != '\t'
	columns, _ := r.Read() // with LazyQuotes, any line is valid
	return columns
}
