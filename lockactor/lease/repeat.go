package lease

import (
	"cmp"
	"iter"
	"strconv"
	"strings"
)

// maxPlaceholderDigits is the maximum length of a number in a placeholder, including leading zeros
// (R3).
const maxPlaceholderDigits = 18

// A Repetition holds the arguments of a repeat, which runs Template Count times, Step seconds apart
// (R).
type Repetition struct {
	Count int64
	Step  Duration
	// Template has no timestamp, and its strings may contain placeholders (R1). Filling them in
	// never changes whether an operation is valid, so either all runs are [Invalid] or none is.
	Template Operation
}

// Fits reports whether the last run of a repeat that starts at now is within [MaxMagnitude] (R3).
func (r *Repetition) Fits(now Instant) bool {
	if r.Count < 2 {
		return true
	}
	remaining := uint64(MaxMagnitude - int64(now)) // up to 2^63, which overflows an int64
	return uint64(r.Step) <= remaining/uint64(r.Count-1)
}

// Runs returns an iterator over the operations of a repeat that starts at now (R4). Each operation
// is overwritten by the next one.
func (r *Repetition) Runs(now Instant) iter.Seq[*Operation] {
	return func(yield func(*Operation) bool) {
		op := r.Template
		fields := [...]*string{&op.Client, &op.Lock, &op.Key, &op.Value}
		var patterns [len(fields)]pattern
		for k, field := range fields {
			patterns[k], _ = parsePattern(*field)
		}
		var buf []byte
		for i := range r.Count {
			op.At = now.Add(Duration(i) * r.Step)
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
