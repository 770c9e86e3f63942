// Package record is the part of the engine that defines the two stored values in which a lock
// remembers past work. One is the version of the last grant, so that older work never follows newer
// work (N13). The other lists the values, such as dates, for which work has succeeded, so that it
// is not repeated (N14). The package is plumbing, with no compatibility promise.
//
// Users can overwrite a record like any stored value, so every function accepts any text.
// Recording a version does not change the highest token that the lock's store has accepted.
package record

import (
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// The keys of the records in a lock's store.
const (
	LatestKey = "lkactor.latest" // a decimal number
	OnceKey   = "lkactor.once"   // one value per line, oldest first
)

// FenceKey never has a value. A holder deletes it before its first read, so that the store accepts
// its token and rejects those of all earlier holders (N12).
const FenceKey = "lkactor.fence"

// Together, these limits keep a list of valid values below the 64 KiB that a key can hold.
const (
	maxValueBytes = 64
	maxValues     = 1000
)

// ParseVersion returns the version that text spells in decimal digits, or 0 if it is anything else
// or exceeds 2^63-1.
func ParseVersion(text string) int64 {
	version, err := strconv.ParseUint(text, 10, 63)
	if err != nil {
		return 0
	}
	return int64(version)
}

// FormatVersion returns the record of a version.
func FormatVersion(version int64) string { return strconv.FormatInt(version, 10) }

// CheckValue returns an error unless value can be recorded. The error completes a sentence whose
// subject is the value.
func CheckValue(value string) error {
	if value == "" || len(value) > maxValueBytes {
		return fmt.Errorf("must be 1 to %d bytes long, got %d", maxValueBytes, len(value))
	}
	if !utf8.ValidString(value) || strings.ContainsFunc(value, unicode.IsControl) {
		return fmt.Errorf("must be UTF-8 without control characters, got %q", value)
	}
	return nil
}

// lastLines returns the last 1,000 lines of list, which are the only ones that count. A direct
// write can store 65,000 empty lines, and every turn of a set would otherwise examine them all.
func lastLines(list string) string {
	if strings.Count(list, "\n") < maxValues { // much faster than the loop
		return list
	}
	start := len(list)
	for range maxValues {
		start = strings.LastIndexByte(list[:start], '\n')
	}
	return list[start+1:]
}

// ParseValues returns the values in the last 1,000 lines of list, oldest first. It omits empty
// lines.
func ParseValues(list string) []string {
	return strings.FieldsFunc(lastLines(list), func(r rune) bool { return r == '\n' })
}

// FormatValues returns the list of the last 1,000 of the given values.
func FormatValues(values []string) string {
	return strings.Join(values[max(0, len(values)-maxValues):], "\n")
}

// HasValue reports whether value, which must not be empty, is among the last 1,000 lines of list.
func HasValue(list, value string) bool {
	for line := range strings.SplitSeq(lastLines(list), "\n") {
		if line == value {
			return true
		}
	}
	return false
}

// AppendValue returns list with value as its newest entry.
func AppendValue(list, value string) string { return FormatValues(append(ParseValues(list), value)) }
