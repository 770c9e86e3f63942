package reference

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/big"
	"strconv"
	"strings"
	"unicode/utf8"
)

// This file reads and writes the JSON of operations and results. It shares no code with the
// engine's decoder, so that the two are unlikely to have the same bug.

// limit is 2^62, the largest magnitude of a ts, token, count or step (O9).
var limit = new(big.Int).Lsh(big.NewInt(1), 62)

// maxTTL is the longest ttl of a plain log, in seconds (O7).
const maxTTL = 86_400

// elements splits a JSON array into its raw elements.
func elements(raw []byte) (list []json.RawMessage, ok bool) {
	// Unmarshal alone would also accept null.
	trimmed := bytes.TrimLeft(raw, " \t\r\n")
	if !bytes.HasPrefix(trimmed, []byte("[")) {
		return nil, false
	}
	err := json.Unmarshal(raw, &list)
	return list, err == nil
}

// text decodes a JSON string. It rejects invalid Unicode (O10), which encoding/json would silently
// replace with U+FFFD.
func text(raw json.RawMessage) (s string, ok bool) {
	isString := len(raw) >= 2 && raw[0] == '"'
	if !isString || !utf8.Valid(raw) || hasLoneSurrogate(string(raw)) {
		return "", false
	}
	err := json.Unmarshal(raw, &s)
	return s, err == nil
}

// hasLoneSurrogate reports whether a JSON string literal contains an unpaired surrogate escape.
func hasLoneSurrogate(raw string) bool {
	for i := 0; i < len(raw); i++ {
		if raw[i] != '\\' {
			continue
		}
		unit := escapedUnit(raw[i:])
		switch {
		case unit >= 0xDC00 && unit <= 0xDFFF:
			return true // unpaired low surrogate
		case unit >= 0xD800 && unit <= 0xDBFF:
			low := escapedUnit(raw[i+6:])
			if low < 0xDC00 || low > 0xDFFF {
				return true
			}
			i += 11 // both escapes
		default:
			i++ // the escaped character may be a backslash itself
		}
	}
	return false
}

// escapedUnit returns the value of the \uXXXX escape at the start of s, or -1.
func escapedUnit(s string) int64 {
	if len(s) < 6 || s[:2] != `\u` {
		return -1
	}
	unit, err := strconv.ParseUint(s[2:6], 16, 16)
	if err != nil {
		return -1
	}
	return int64(unit)
}

// name decodes a non-empty string (O6).
func name(raw json.RawMessage) (s string, ok bool) {
	s, ok = text(raw)
	return s, ok && s != ""
}

// integer decodes an integer of any size, written without a fraction or exponent (O9).
func integer(raw json.RawMessage) (n *big.Int, ok bool) {
	isNumber := len(raw) > 0 && strings.Contains("-0123456789", string(raw[:1]))
	if !isNumber || bytes.ContainsAny(raw, ".eE") {
		return nil, false
	}
	return new(big.Int).SetString(string(raw), 10)
}

// limited decodes an integer whose magnitude is at most limit (O9).
func limited(raw json.RawMessage) (n int64, ok bool) {
	exact, ok := integer(raw)
	if !ok || exact.CmpAbs(limit) > 0 {
		return 0, false
	}
	return exact.Int64(), true
}

// isTTL reports whether n is a valid ttl (O7).
func isTTL(n *big.Int) bool {
	return n.Sign() > 0 && n.Cmp(big.NewInt(maxTTL)) <= 0
}

// quote returns s as a JSON string, escaping only what JSON requires.
func quote(s string) string {
	short := map[rune]string{
		'"': `\"`, '\\': `\\`, '\b': `\b`, '\f': `\f`, '\n': `\n`, '\r': `\r`, '\t': `\t`,
	}
	var out strings.Builder
	for _, r := range s {
		switch {
		case short[r] != "":
			out.WriteString(short[r])
		case r < 0x20:
			fmt.Fprintf(&out, `\u%04x`, r)
		default:
			out.WriteRune(r)
		}
	}
	return `"` + out.String() + `"`
}

// quoteAll returns list as a JSON array of strings.
func quoteAll(list []string) string {
	var quoted []string
	for _, s := range list {
		quoted = append(quoted, quote(s))
	}
	return "[" + strings.Join(quoted, ",") + "]"
}
