package escape

import (
	"encoding/json"
	"strings"
	"testing"
	"unicode"
)

// names lists a few ordinary names and many hostile ones.
var names = []string{
	"etl-a", "exports/daily", "größe", "イベント", "",
	"<script>alert(1)</script>", `"];x["`, `'"><img src=x onerror=alert(1)>`, "a\nb", "a\x1b[2Jb", "a\x1b]0;title\x07",
	"\u202eevil\u202c", "a\u200fb", "\u2066x\u2069", "a\u0085b\u009bc", "a\u2028b",
	"tab\tstop", "nul\x00", "del\x7f", "\ufeff",
	`back\slash`, `\u202e`, `\N\G\l`, "&quot;&#34;", "#quot;#35;", "`**bold**`", "%%{init}%%",
	"{}", "end", "a --> b", "$x$", "]]>", "--", "- a", "-", "1.", "1. a", "_a_", "a-_b", "v1.2_x-y",
	strings.Repeat("x", 10_000), strings.Repeat("\u202e", 10_000), strings.Repeat("<", 64),
	"\xff\xfe", "\U000e0001tag", "\U0001f600",
}

// checkVisible checks that text, the formatted form of name, is short and has no invisible
// characters.
func checkVisible(t *testing.T, name, text string) {
	t.Helper()
	for _, r := range text {
		if r == ' ' {
			continue
		}
		if r == unicode.ReplacementChar || !unicode.IsGraphic(r) || unicode.Is(unicode.Zs, r) {
			t.Errorf("Terminal(%.30q) contains %U", name, r)
			return
		}
	}
	if len(text) > 64*12+100 {
		t.Errorf("Terminal(%.30q) is %d bytes long", name, len(text))
	}
}

func TestTerminalIsVisibleAndUnambiguous(t *testing.T) {
	shown := map[string]string{}
	for _, name := range names {
		text := Terminal(name)
		checkVisible(t, name, text)
		if other, ok := shown[text]; ok {
			t.Errorf("%q and %q look the same", name, other)
		}
		shown[text] = name
	}
}

func TestPlainNamesAreNotQuoted(t *testing.T) {
	for _, name := range []string{"etl-a", "exports/daily", "größe", "イベント", "job{i%10}"} {
		if Terminal(name) != name {
			t.Errorf("Terminal(%q) = %s, want it unchanged", name, Terminal(name))
		}
	}
}

func TestJSONReplacesInvalidUTF8(t *testing.T) {
	if got := string(JSON(nil, []byte("\"a\xffb\""))); got != `"a\ufffdb"` {
		t.Errorf("got %s, want an escaped U+FFFD", got)
	}
}

func TestJSONPreservesValue(t *testing.T) {
	for _, name := range names {
		text, err := json.Marshal(name)
		if err != nil {
			t.Fatal(err)
		}
		escaped := JSON(nil, text)
		var a, b string
		if err := json.Unmarshal(text, &a); err != nil {
			t.Fatal(err)
		}
		if err := json.Unmarshal(escaped, &b); err != nil || a != b {
			t.Errorf("JSON changed %.30q to %.30q", a, b)
		}
		for _, r := range string(escaped) {
			if !unicode.IsGraphic(r) {
				t.Errorf("JSON(%.30q) contains %U", name, r)
				break
			}
		}
	}
}

func TestMessage(t *testing.T) {
	for text, want := range map[string]string{
		"cannot read \"a b\\c\":\nno such file": "cannot read \"a b\\c\":\nno such file",
		"x\x1b[31m\r\x7f\u202e\u00a0y.json":     `x\x1b[31m\r\x7f\u202e\u00a0y.json`,
		"\xff\ufffd":                            "\\xff\ufffd",
	} {
		if got := Message(text); got != want {
			t.Errorf("Message(%q) = %q, want %q", text, got, want)
		}
	}
}
