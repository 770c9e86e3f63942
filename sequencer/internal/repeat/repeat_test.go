package repeat

import (
	"slices"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/plain"
)

func TestR1_Placeholders(t *testing.T) {
	long := strings.Repeat("9", maxPlaceholderDigits)
	tests := []struct {
		text string
		run  int64
		want string
	}{
		{"job{i}", 0, "job0"},
		{"job{i}", 99_999, "job99999"},
		{"{i+5}", 3, "8"},
		{"{i%100}", 250, "50"},
		{"{i+5%3}", 2, "1"}, // (2+5) % 3
		{"{i+0}", 4, "4"},
		{"{i+007%010}", 8, "5"},
		{"{i%1}", 7, "0"},
		{"{{i}}", 0, "{0}"},
		{"{i}{i}-{i+1}", 1, "11-2"},
		{"{i+" + long + "}", 99_999, "1000000000000099998"},
		{"{i%" + long + "}", 5, "5"},
		{"é{i}😀", 7, "é7😀"},
		{"\x00{i}", 7, "\x007"},
	}
	for _, test := range tests {
		checkPattern(t, test.text, test.run, test.want)
	}
}

func checkPattern(t *testing.T, text string, run int64, want string) {
	t.Helper()
	p, valid := parsePattern(text)
	if got := string(p.append(nil, run)); !valid || got != want {
		t.Errorf("%q in run %d: got %q (valid: %v), want %q", text, run, got, valid, want)
	}
}

func TestR1_OtherBracesAreLiteral(t *testing.T) {
	for _, text := range []string{
		"", "plain", "{}", "{", "}", "{i", "i}", "{ i}", "{i }", "{I}", "{j}", "{i+}", "{i%}",
		"{i+%3}", "{i+-1}", "{i-1}", "{i%3+1}", "{i+1+1}", "{i%3%3}", "{i++1}", "{i+1.5}", "{i*2}",
		"{i+x}", "{i+٣}", "{i%0", "{i%0 }", "{i+" + strings.Repeat("9", 40), "{ii}", "{{}}",
	} {
		checkPattern(t, text, 7, text)
	}
}

func TestR1_SinglePass(t *testing.T) {
	for text, want := range map[string]string{
		"{i{i}}":       "{i5}", // the output is not scanned again
		"{i+{i}}":      "{i+5}",
		"{{i%3}%{i}}":  "{2%5}",
		"{i}{i":        "5{i",
		"{i%{i%0x}{i}": "{i%{i%0x}5",
	} {
		checkPattern(t, text, 5, want)
	}
}

func TestR3_InvalidPlaceholders(t *testing.T) {
	long := strings.Repeat("1", maxPlaceholderDigits+1)
	for _, text := range []string{
		"{i%0}", "{i%00}", "{i+5%0}", "a{i%0}b", "{i}{i%0}", "{{i%0}}", "{i%0}{x}",
		"{i+" + long + "}", "{i%" + long + "}", "{i+1%" + long + "}", "{i+" + long + "%7}",
		"{i+" + strings.Repeat("0", maxPlaceholderDigits+1) + "}",
		"{i%" + strings.Repeat("0", maxPlaceholderDigits) + "1}",
	} {
		if ValidPattern(text) {
			t.Errorf("ValidPattern(%q) = true, want false", text)
		}
	}
}

func TestR4_RunsSpanTheWholeRange(t *testing.T) {
	template := plain.Operation{Kind: plain.Write, Lock: "L{i%2}", Key: "key", Value: "v{i+1}", Token: 4}
	r := plain.Repetition{Count: 3, Step: lease.MaxMagnitude, Template: template}
	var got []plain.Operation
	for op := range Runs(&r, -lease.MaxMagnitude) {
		got = append(got, *op)
	}
	want := []plain.Operation{
		{Kind: plain.Write, At: -lease.MaxMagnitude, Lock: "L0", Key: "key", Value: "v1", Token: 4},
		{Kind: plain.Write, At: 0, Lock: "L1", Key: "key", Value: "v2", Token: 4},
		{Kind: plain.Write, At: lease.MaxMagnitude, Lock: "L0", Key: "key", Value: "v3", Token: 4},
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
