package record

import (
	"fmt"
	"math"
	"strings"
	"testing"
)

func TestParseVersion(t *testing.T) {
	for text, want := range map[string]int64{"7": 7, "010": 10, FormatVersion(math.MaxInt64): math.MaxInt64} {
		if got := ParseVersion(text); got != want {
			t.Errorf("ParseVersion(%q) = %d, want %d", text, got, want)
		}
	}
	for _, text := range []string{"", "0", "-1", "+1", " 1", "1\n", "1.0", "0x1", "1_0", "9223372036854775808"} {
		if got := ParseVersion(text); got != 0 {
			t.Errorf("ParseVersion(%q) = %d, want 0", text, got)
		}
	}
}

func TestCheckValue(t *testing.T) {
	longest := strings.Repeat("é", 32)
	for _, value := range []string{"x", " ", longest} {
		if err := CheckValue(value); err != nil {
			t.Errorf("CheckValue(%q) = %v", value, err)
		}
	}
	for _, value := range []string{"", longest + "x", "a\nb", "\x7f", "\u0085", "\xff"} {
		if CheckValue(value) == nil {
			t.Errorf("CheckValue(%q) succeeded", value)
		}
	}
}

func TestHasValueMatchesWholeLines(t *testing.T) {
	for value, want := range map[string]bool{"ab": true, "c d": true, "f": true, "a": false, "d": false, "e": false} {
		if got := HasValue("ab\n\nc d\ne\r\nf", value); got != want {
			t.Errorf("HasValue(%q) = %t", value, got)
		}
	}
}

func TestAppendValueDropsEmptyLines(t *testing.T) {
	for list, want := range map[string]string{"": "x", "a": "a\nx", "\na\n\nb\n": "a\nb\nx"} {
		if got := AppendValue(list, "x"); got != want {
			t.Errorf("AppendValue(%q) = %q, want %q", list, got, want)
		}
	}
}

func TestN14_OnlyTheLastLinesCount(t *testing.T) {
	for lines, counts := range map[int]bool{maxValues - 1: true, maxValues: true, maxValues + 1: false, 60_000: false} {
		for _, older := range []string{"", "older\n"} {
			list := older + "v" + strings.Repeat("\n", lines-1)
			if got := HasValue(list, "v"); got != counts {
				t.Errorf("HasValue = %t for line %d from the end", got, lines)
			}
			if got := HasValue(AppendValue(list, "x"), "v"); got != counts {
				t.Errorf("AppendValue keeps line %d from the end: %t", lines, got)
			}
		}
	}
}

func TestFullListFitsInAStoredValue(t *testing.T) {
	var values []string
	for i := range 2 * maxValues {
		values = append(values, fmt.Sprintf("%0*d", maxValueBytes, i))
	}
	list := FormatValues(values)
	if len(list) > 64<<10 || !strings.HasPrefix(list, values[maxValues]) {
		t.Errorf("the list has %d bytes and begins with %.64s", len(list), list)
	}
}
