// Package repeat expands the template of a repeat in a plain log. The template's strings can
// contain placeholders such as {i}.
package repeat

import (
	"iter"
	"strconv"
	"strings"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/plain"
)

// maxPlaceholderDigits is the maximum length of a number in a placeholder, including leading zeros
// (R3).
const maxPlaceholderDigits = 18

// Runs returns an iterator over the operations of a repeat that starts at now (R4). Each operation
// is overwritten by the next one.
func Runs(r *plain.Repetition, now lease.Instant) iter.Seq[*plain.Operation] {
	return func(yield func(*plain.Operation) bool) {
		op := r.Template
		fields := [...]*string{&op.Client, &op.Lock, &op.Key, &op.Value}
		var patterns [len(fields)]pattern
		for k, field := range fields {
			patterns[k], _ = parsePattern(*field)
		}

		var buf []byte
		for i := range r.Count {
			op.At = now.Add(lease.Duration(i) * r.Step)
			for k, p := range patterns {
				if len(p.placeholders) > 0 {
					buf = p.append(buf[:0], i)
					*fields[k] = string(buf)
				}
			}
			if !yield(&op) {
				return
			}
		}
	}
}

// ValidPattern reports whether s may be an argument of a template. Rule R3 rejects placeholders
// with a modulus of zero or a number of more than 18 digits.
func ValidPattern(s string) bool {
	_, valid := parsePattern(s)
	return valid
}

// A pattern is a parsed string argument of a template.
type pattern struct {
	placeholders []placeholder
	suffix       string // the text after the last placeholder
}

// A placeholder stands for (i + add) % mod in run i, or for i + add if mod is zero.
type placeholder struct {
	prefix   string // the text since the previous placeholder
	add, mod int64
}

// append appends the text of run i to buf.
func (p pattern) append(buf []byte, i int64) []byte {
	for _, h := range p.placeholders {
		n := i + h.add
		if h.mod != 0 {
			n %= h.mod
		}
		buf = append(buf, h.prefix...)
		buf = strconv.AppendInt(buf, n, 10)
	}
	return append(buf, p.suffix...)
}

// parsePattern finds the placeholders {i}, {i+A}, {i%K} and {i+A%K} in s (R1).
func parsePattern(s string) (p pattern, valid bool) {
	p.suffix = s
	rest := s
	for {
		_, afterStart, found := strings.Cut(rest, "{i")
		if !found {
			return p, true
		}
		add, afterAdd := cutNumber(afterStart, "+")
		mod, afterMod := cutNumber(afterAdd, "%")
		rest, found = strings.CutPrefix(afterMod, "}")
		if !found {
			continue // not a placeholder, so it stays part of the text
		}

		// p.suffix is the text since the previous placeholder, and afterStart is its tail.
		start := len(p.suffix) - len(afterStart) - len("{i")
		h := placeholder{prefix: p.suffix[:start], add: parseDigits(add), mod: parseDigits(mod)}
		tooLong := len(add) > maxPlaceholderDigits || len(mod) > maxPlaceholderDigits
		zeroModulus := mod != "" && h.mod == 0
		if tooLong || zeroModulus {
			return pattern{}, false
		}
		p.placeholders = append(p.placeholders, h)
		p.suffix = rest
	}
}

// parseDigits returns the value of a number in a placeholder, or 0 if the number is absent.
func parseDigits(digits string) int64 {
	if digits == "" {
		return 0 // ParseInt would allocate an error
	}
	n, _ := strconv.ParseInt(digits, 10, 64) // the caller rejects numbers that could overflow
	return n
}

// cutNumber removes an operator and one or more digits from the start of s. If they are not there,
// it returns "" and s.
func cutNumber(s, operator string) (digits, rest string) {
	number, found := strings.CutPrefix(s, operator)
	rest = strings.TrimLeft(number, "0123456789")
	if !found || len(rest) == len(number) {
		return "", s
	}
	return number[:len(number)-len(rest)], rest
}
