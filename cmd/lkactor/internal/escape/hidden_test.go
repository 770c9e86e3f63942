package escape

import (
	"encoding/json"
	"strconv"
	"strings"
	"testing"
	"unicode"
)

// ignorable lists ranges of invisible characters: Unicode 16's default-ignorable code points,
// followed by some blanks and spaces.
var ignorable = [][2]rune{
	{0xad, 0xad}, {0x34f, 0x34f}, {0x61c, 0x61c}, {0x115f, 0x1160}, {0x17b4, 0x17b5}, {0x180b, 0x180f},
	{0x200b, 0x200f}, {0x202a, 0x202e}, {0x2060, 0x206f}, {0x3164, 0x3164}, {0xfe00, 0xfe0f}, {0xfeff, 0xfeff},
	{0xffa0, 0xffa0}, {0xfff0, 0xfff8}, {0x1bca0, 0x1bca3}, {0x1d173, 0x1d17a}, {0xe0000, 0xe0fff},
	{0x2800, 0x2800}, {0x16fe4, 0x16fe4}, {0x1d159, 0x1d159}, {0xa0, 0xa0}, {0x3000, 0x3000}, {0x2028, 0x2029},
}

// Every function must escape hidden characters, and the escaping must be reversible.
func TestHiddenCharactersAreEscaped(t *testing.T) {
	for _, span := range ignorable {
		for r := span[0]; r <= span[1]; r++ {
			if !Hidden(r) {
				t.Errorf("%U is not hidden", r)
			}
			for _, name := range []string{string(r), "a" + string(r) + "b", strings.Repeat("x", 60) + string(r)} {
				for kind, text := range map[string]string{
					"Terminal": Terminal(name),
					"Quoted":   Quoted(name),
				} {
					if strings.ContainsRune(text, r) {
						t.Errorf("%s(%+q) contains %U", kind, name, r)
					}
				}
				if decoded, err := strconv.Unquote(Quoted(name)); err != nil || decoded != name {
					t.Errorf("Quoted(%+q) unquotes to %+q, %v", name, decoded, err)
				}
				text, _ := json.Marshal(name)
				var decoded string
				visible := JSON(nil, text)
				err := json.Unmarshal(visible, &decoded)
				if err != nil || decoded != name || strings.ContainsRune(string(visible), r) {
					t.Errorf("JSON(%+q) = %s, want the same string, escaped", name, visible)
				}
			}
		}
	}
}

func TestVisibleCharactersAreKept(t *testing.T) {
	for _, name := range []string{"größe", "イベント", "한글", "हिन्दी", "ไทย", "שלום", "a1", "the", "nobody", "it"} {
		if Hidden([]rune(name)[0]) {
			t.Errorf("%q is hidden", name)
		}
		if got := Quoted(name); got != `"`+name+`"` {
			t.Errorf("Quoted(%s) = %s, want only quotes added", name, got)
		}
	}
	visible := 0
	for r := rune(' '); r <= unicode.MaxRune; r++ {
		if unicode.IsGraphic(r) && !Hidden(r) {
			visible++
		}
	}
	if visible < 100_000 {
		t.Errorf("only %d characters are visible", visible)
	}
}
