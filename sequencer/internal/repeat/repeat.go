// Package repeat expands the template of a repeat operation (R).
package repeat

import (
	"cmp"
	"iter"
	"strconv"
	"strings"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// maxPlaceholderDigits is the maximum length of a number in a placeholder, including leading zeros
// (R3).
const maxPlaceholderDigits = 18

// Runs returns an iterator over the operations of a repeat that starts at now (R4). Each operation
// is overwritten by the next one.
func Runs(r *lease.Repetition, now lease.Instant) iter.Seq[*lease.Operation] {
	return func(yield func(*lease.Operation) bool) {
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
		buf = strconv.AppendInt(append(buf, h.prefix...), n, 10)
	}
	return append(buf, p.suffix...)
}

// parsePattern finds the placeholders {i}, {i+A}, {i%K} and {i+A%K} in s (R1).
func parsePattern(s string) (p pattern, valid bool) {
	p.suffix = s
	for rest := s; ; {
		var found bool
		if _, rest, found = strings.Cut(rest, "{i"); !found {
			return p, true
		}
		prefix := p.suffix[:len(p.suffix)-len(rest)-len("{i")]
		var add, mod string
		add, rest = cutNumber(rest, "+")
		mod, rest = cutNumber(rest, "%")
		if rest, found = strings.CutPrefix(rest, "}"); !found {
			continue // not a placeholder
		}
		h := placeholder{prefix: prefix}
		h.add, _ = strconv.ParseInt(cmp.Or(add, "0"), 10, 64) // an error for "" would allocate
		h.mod, _ = strconv.ParseInt(cmp.Or(mod, "0"), 10, 64)
		if max(len(add), len(mod)) > maxPlaceholderDigits || mod != "" && h.mod == 0 {
			return pattern{}, false
		}
		p.placeholders, p.suffix = append(p.placeholders, h), rest
	}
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
