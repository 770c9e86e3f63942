package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
)

func TestShortDuration(t *testing.T) {
	for text, want := range map[string]string{
		"-1s":      "0s",
		"1.4s":     "1s",
		"190s":     "3m10s",
		"59m59.6s": "1h0m",
		"2h5m30s":  "2h5m",
		"76h30m":   "3d4h",
	} {
		d, _ := time.ParseDuration(text)
		if got := ShortDuration(d); got != want {
			t.Errorf("ShortDuration(%s) = %s, want %s", text, got, want)
		}
	}
}

func TestAlign(t *testing.T) {
	long := strings.Repeat("x", maxColumnWidth+1)
	got := align([][]string{{"LOCK", "HOST"}, {"日本語", "a"}, {"", ""}, {long, "b"}})
	if want := "LOCK    HOST\n日本語  a\n-       -\n" + long + "  b\n"; got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

func TestReportsCannotControlTheTerminal(t *testing.T) {
	var out strings.Builder
	r := NewReporter(new(cobra.Command))
	r.Cmd.SetOut(&out)
	r.Print(nil, "%s", "\x1b[2J")
	table := Table[string]{Header: []string{"A"}, Rows: func(s string) [][]string { return [][]string{{s}} }}
	table.Print(r, []string{"\r"})
	if want := "\\x1b[2J\nA\n\\r\n"; out.String() != want {
		t.Errorf("got %q, want %q", &out, want)
	}
}
