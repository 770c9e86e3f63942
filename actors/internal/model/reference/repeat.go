package reference

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/big"
	"regexp"
	"slices"
	"strings"
)

// This file models the repeat operation. It runs a template, an operation without a timestamp, many
// times, and replaces placeholders such as {i} with the number of the run.

// maxRuns is the maximum count of a repeat (R).
const maxRuns = 100_000

// maxDigits is the maximum length of a number in a placeholder (R3).
const maxDigits = 18

// placeholder matches {i}, {i+A}, {i%K} and {i+A%K} (R1).
var placeholder = regexp.MustCompile(`\{i(?:\+([0-9]+))?(?:%([0-9]+))?\}`)

// repeat runs a template many times and tallies the results (R).
func (s *Service) repeat(args []json.RawMessage) string {
	if len(args) != 3 {
		return invalidArguments
	}
	count, ok := limited(args[0])
	if !ok || count < 1 || count > maxRuns {
		return invalidArguments
	}
	step, ok := limited(args[1])
	if !ok || step < 0 {
		return invalidArguments
	}
	template, ok := elements(args[2])
	if !ok || !validTemplate(template) {
		return invalidArguments
	}

	start := s.now
	last := new(big.Int).Mul(big.NewInt(count-1), big.NewInt(step))
	last.Add(last, big.NewInt(start))
	if last.Cmp(limit) > 0 {
		return invalidArguments // the last run would be after the latest possible time (R3)
	}

	tally := map[string]int64{}
	aborted := 0
	for i := range count {
		op := []json.RawMessage{template[0], json.RawMessage(fmt.Sprint(start + i*step))}
		for _, arg := range template[1:] {
			op = append(op, fill(arg, i))
		}
		label, victims := classify(s.run(op))
		tally[label]++
		aborted += victims
	}
	return formatTally(count, tally, aborted)
}

// validTemplate reports whether a repeat may have this template (R3).
func validTemplate(template []json.RawMessage) bool {
	if len(template) == 0 {
		return false
	}
	if name, ok := text(template[0]); !ok || name == "repeat" {
		return false
	}
	for _, arg := range template[1:] {
		s, _ := text(arg) // empty unless arg is a string
		for _, found := range placeholder.FindAllStringSubmatch(s, -1) {
			add := found[1]
			mod := found[2]
			tooLong := len(add) > maxDigits || len(mod) > maxDigits
			zeroModulus := mod != "" && strings.Trim(mod, "0") == ""
			if tooLong || zeroModulus {
				return false
			}
		}
	}
	return true
}

// fill replaces the placeholders in an argument for the given run (R1).
func fill(arg json.RawMessage, run int64) json.RawMessage {
	s, ok := text(arg)
	if !ok {
		return arg
	}
	filled := placeholder.ReplaceAllStringFunc(s, func(match string) string {
		part := placeholder.FindStringSubmatch(match)
		n := big.NewInt(run)
		if part[1] != "" {
			add, _ := new(big.Int).SetString(part[1], 10)
			n.Add(n, add)
		}
		if part[2] != "" {
			mod, _ := new(big.Int).SetString(part[2], 10)
			n.Mod(n, mod)
		}
		return n.String()
	})
	return json.RawMessage(quote(filled))
}

// classify returns the label under which a result is tallied, and its number of victims (R2).
func classify(result string) (label string, victims int) {
	if s, ok := text(json.RawMessage(result)); ok {
		return s, 0
	}
	list, ok := elements([]byte(result))
	if !ok {
		return "other", 0
	}
	label, _ = text(list[0])
	for _, element := range list {
		aborted, _ := elements(element) // only the victims are a nested array
		victims += len(aborted)
	}
	return label, victims
}

// formatTally returns the result of a repeat, with its labels in sorted order.
func formatTally(count int64, tally map[string]int64, aborted int) string {
	var entries []string
	for _, label := range slices.Sorted(maps.Keys(tally)) {
		entry := fmt.Sprintf("%s:%d", quote(label), tally[label])
		entries = append(entries, entry)
	}
	suffix := ""
	if aborted > 0 {
		suffix = fmt.Sprintf(`,"aborted":%d`, aborted)
	}
	return fmt.Sprintf(`{"ops":%d,"results":{%s}%s}`, count, strings.Join(entries, ","), suffix)
}
