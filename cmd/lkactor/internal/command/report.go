package command

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"
	"unicode"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
	"github.com/spf13/cobra"
	"golang.org/x/text/width"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
)

// maxColumnWidth is the maximum width of a column. Wider cells overflow it.
const maxColumnWidth = 48

// A reporter prints a command's results as text for people or, with --json, for programs.
type reporter struct {
	cmd  *cobra.Command
	json bool
}

// newReporter adds the --json flag to cmd.
func newReporter(cmd *cobra.Command) *reporter {
	r := &reporter{cmd: cmd}
	cmd.Flags().BoolVar(&r.json, "json", false, "print one JSON object per line")
	return r
}

// print prints one result: value as JSON, or else the formatted text and a newline.
func (r *reporter) print(value any, format string, args ...any) error {
	if r.json {
		return writeJSON(r.cmd.OutOrStdout(), value)
	}
	_, err := fmt.Fprintf(r.cmd.OutOrStdout(), format+"\n", args...)
	return err
}

// A table describes how to print a list of items as text.
type table[T any] struct {
	header []string
	rows   func(T) [][]string // an empty cell is shown as "-"
	empty  string             // goes to standard error if there are no items
}

// print prints items in aligned columns, or as one line of JSON each.
func (t table[T]) print(r *reporter, items []T) error {
	if r.json {
		for _, item := range items {
			if err := writeJSON(r.cmd.OutOrStdout(), item); err != nil {
				return err
			}
		}
		return nil
	}
	if len(items) == 0 {
		printLine(r.cmd.ErrOrStderr(), t.empty)
		return nil
	}
	rows := [][]string{t.header}
	for _, item := range items {
		rows = append(rows, t.rows(item)...)
	}
	_, err := io.WriteString(r.cmd.OutOrStdout(), align(rows))
	return err
}

// align lays out rows in columns. Unlike text/tabwriter, it accounts for wide characters, and a
// cell beyond maxColumnWidth shifts only its own row.
func align(rows [][]string) string {
	widths := make([]int, len(rows[0]))
	for _, row := range rows {
		for i := range row {
			row[i] = cmp.Or(row[i], "-")
			if n := displayWidth(row[i]); n <= maxColumnWidth {
				widths[i] = max(widths[i], n)
			}
		}
	}
	var out strings.Builder
	for _, row := range rows {
		last := len(row) - 1
		for i, text := range row[:last] {
			out.WriteString(text + strings.Repeat(" ", 2+max(0, widths[i]-displayWidth(text))))
		}
		out.WriteString(row[last] + "\n")
	}
	return out.String()
}

// displayWidth returns the number of terminal columns that printable text occupies.
func displayWidth(text string) (n int) {
	for _, r := range text {
		if kind := width.LookupRune(r).Kind(); kind == width.EastAsianWide || kind == width.EastAsianFullwidth {
			n += 2
		} else if !unicode.Is(unicode.Mn, r) {
			n++
		}
	}
	return n
}

// fields is a JSON object.
type fields map[string]any

// apiJSON encodes a message as the network API does. It includes zero values, so that a script
// need not treat a missing field as zero.
type apiJSON struct{ proto.Message }

func (m apiJSON) MarshalJSON() ([]byte, error) {
	if !m.ProtoReflect().IsValid() {
		return []byte("null"), nil
	}
	return protojson.MarshalOptions{EmitDefaultValues: true}.Marshal(m.Message)
}

// writeJSON writes value, which may be a protobuf message, as one line with invisible characters
// escaped.
func writeJSON(stdout io.Writer, value any) error {
	if m, ok := value.(proto.Message); ok {
		value = apiJSON{m}
	}
	text, err := json.Marshal(value, json.Deterministic(true), jsontext.AllowInvalidUTF8(true))
	if err == nil {
		_, err = stdout.Write(append(escape.JSON(nil, text), '\n'))
	}
	return err
}

// shortDuration formats d with its two largest units, as in 45s, 3m10s, 2h5m or 3d4h.
func shortDuration(d time.Duration) string {
	const day = 24 * time.Hour
	switch d = max(d, 0).Round(time.Second); {
	case d < time.Hour:
		return d.String()
	case d < day:
		return fmt.Sprintf("%dh%dm", d/time.Hour, d%time.Hour/time.Minute)
	}
	return fmt.Sprintf("%dd%dh", d/day, d%day/time.Hour)
}
