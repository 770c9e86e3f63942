package randomlog

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// This file generates malformed and unusual operations, to test that the engine's decoder and the
// reference model accept and reject the same ones.

// unusualNames are valid names that break code that trims, folds, splits, normalizes, escapes HTML
// or sorts by UTF-16 code units.
var unusualNames = []string{
	" ", "a", "A", " a", "a ", "path", "path/", "path/1", "é", "e\u0301", "\uff5e", "😀", "𐀀", "\uffff",
	"\ufffd", "\x00", "a\x00b", "\n", "\"", "\\", "\\u0041", "</b>&", "\u2028", "\x7f", "null", "0",
	"error: not holder", "granted", "other", "constructor", "__proto__", "İ", "ß", strings.Repeat("x", 300),
}

// mutated runs an ordinary action and mutates its operation.
func (g *plainGen) mutated() {
	g.mutateNext = true
	actions := []func(){g.acquire, g.acquire, g.renewOwn, g.releaseOwn, g.inspect, g.status, g.write, g.write, g.read}
	action := pick(g, actions)
	action()
	g.mutateNext = false
}

// garbage logs a JSON value that is not a valid operation.
func (g *plainGen) garbage() {
	g.append(pick(g, invalidOperations))
}

// mutate returns the text of an operation with one random change. Some changes leave it valid.
func (g *plainGen) mutate(elements []string) string {
	at := g.rng.IntN(len(elements))
	last := len(elements) - 1
	switch g.rng.IntN(12) {
	case 0, 1, 2, 3:
		elements[at] = g.invalidElement(at)
	case 4:
		elements = slices.Concat(elements[:at], elements[at+1:])
	case 5:
		elements = slices.Concat(elements[:at], []string{g.invalidElement(at)}, elements[at:])
	case 6:
		elements = append(elements, pick(g, invalidValues))
	case 7:
		other := g.rng.IntN(len(elements))
		elements[at], elements[other] = elements[other], elements[at]
	case 8:
		elements[last] = pick(g, boundaryNumbers)
	case 9:
		elements[1] = strconv.FormatInt(g.now-g.rng.Int64N(20), 10)
	case 10:
		return g.withSpaces(elements)
	case 11:
		for i, element := range elements {
			elements[i] = escapeAll(element)
		}
	}
	return jsonArray(elements)
}

// invalidElement returns a value that is probably invalid at the given index of an operation.
func (g *plainGen) invalidElement(index int) string {
	switch {
	case index == 0 && g.percent(70):
		return pick(g, invalidNames)
	case index == 1:
		if g.percent(3) {
			return pick(g, boundaryTimestamps)
		}
		return pick(g, invalidTimestamps)
	}
	return pick(g, invalidValues)
}

// withSpaces returns the text of an operation with white space around every element.
func (g *plainGen) withSpaces(elements []string) string {
	space := func() string { return pick(g, []string{" ", "\t", "\n", "\r\n", "  "}) }
	var op strings.Builder
	op.WriteString("[" + space())
	for i, element := range elements {
		if i > 0 {
			op.WriteString("," + space())
		}
		op.WriteString(element + space())
	}
	op.WriteString("]")
	return op.String()
}

// escapeAll rewrites a simple JSON string with \u escapes. It returns other values unchanged.
func escapeAll(element string) string {
	if !strings.HasPrefix(element, `"`) || strings.Contains(element, `\`) {
		return element
	}
	var escaped strings.Builder
	for _, r := range element[1 : len(element)-1] {
		if r < 0x10000 {
			fmt.Fprintf(&escaped, `\u%04X`, r)
		} else {
			escaped.WriteRune(r)
		}
	}
	return `"` + escaped.String() + `"`
}

var invalidNames = []string{
	`"Acquire"`, `"acquire "`, `""`, `"frob"`, `"tick"`, `"evict"`, `"drain"`, `"keepalive"`, `"Keepalive"`,
	`"bump"`, `"forget"`, `"close"`, `"__proto__"`,
	`"toString"`, `"\ud800"`, "\"\xff\"", `7`, `null`, `["acquire"]`, `{"acquire":1}`, `true`, `"acqu\u0069re"`,
}

// invalidTimestamps are not integers, out of range, or in the past.
var invalidTimestamps = []string{
	`1.5`, `5.0`, `1e3`, `"3"`, `""`, `true`, `null`, `[]`, `[1]`, `{}`, `-0`, `-0.0`, `-1`, `-4611686018427387904`,
	`-4611686018427387905`, `4611686018427387905`, `9223372036854775808`, `1000000000000000000000000000000`,
}

// boundaryTimestamps are valid but huge. They are used rarely, because the clock never comes back
// from them (O11).
var boundaryTimestamps = []string{`9007199254740993`, `4611686018427387904`, `4611686018427387903`}

// boundaryNumbers are at or near the limits for ttls and tokens.
var boundaryNumbers = []string{
	`0`, `-0`, `1`, `-1`, `86400`, `86401`, `5.0`, `1e1`, `4611686018427387904`, `4611686018427387905`,
	`9007199254740992`, `9007199254740993`, `9223372036854775807`, `9223372036854775808`, `-9223372036854775809`,
	`18446744073709551617`, `1000000000000000000000000000000`, `-1000000000000000000000000000000`,
}

var invalidValues = []string{
	`0`, `-1`, `86401`, `1.5`, `5.0`, `5e0`, `1E400`, `true`, `false`, `null`, `""`, `" "`, `"5"`,
	`"Shared"`, `"shared"`,
	`[]`, `{}`, `["c0"]`, `{"id":"x"}`, `{"token":1}`, `{"a":[1,{"b":[null,"]}"]}]}`, `[[[[[[[["x"]]]]]]]]`,
	`"\ud800"`, `"\udc00\ud800"`, `"\ud83d\ud83d\ude00"`, `"a\udfffb"`, `"\ufffd"`, `"\\ud800"`, `"\u0000"`,
	"\"\xff\"", "\"a\xc3\"", "\"\xed\xa0\x80\"", "\"\xc0\xaf\"", `1000000000000000000000000000000`,
}

var invalidOperations = []string{
	`null`, `true`, `5`, `-0`, `1e9`, `""`, `"acquire"`, `{}`, `{"op":"acquire","ts":1}`, `[]`, `[[]]`, `["acquire"]`,
	`["frob"]`, `[7]`, `[null]`, `[null,null]`, `[[],[]]`, `["frob",1]`, `["frob",1.5]`, `["acquire",null]`,
	`[["acquire",0,"c0","L0",5]]`, `{"acquire":[0,"c0","L0",5]}`, "\"\xff\"", "[\"\xff\",0]", `["status",{},[]]`,
	`[ ]`, `["inspect",0,"L0",[[[[[[[[[[[[[[[[]]]]]]]]]]]]]]]]]`,
}
