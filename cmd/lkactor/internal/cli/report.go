package cli

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode"

	"encoding/json/jsontext"
	"encoding/json/v2"
	"github.com/spf13/cobra"
	"golang.org/x/text/width"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
)

// maxColumnWidth is the maximum width of a column. Wider cells overflow it.
const maxColumnWidth = 48

// A Reporter prints a command's results as text for people or, with --json, for programs.
type Reporter struct {
	Cmd  *cobra.Command
	JSON bool
}

// NewReporter adds the --json flag to cmd.
func NewReporter(cmd *cobra.Command) *Reporter {
	r := &Reporter{Cmd: cmd}
	cmd.Flags().BoolVar(&r.JSON, "json", false, "print one JSON object per line")
	return r
}

// Print prints one result: value as JSON, or else the formatted text and a newline. It escapes
// invisible characters, because any argument may come from the service.
func (r *Reporter) Print(value any, format string, args ...any) error {
	if r.JSON {
		return WriteJSON(r.Cmd.OutOrStdout(), value)
	}
	text := escape.Message(fmt.Sprintf(format, args...))
	_, err := fmt.Fprintln(r.Cmd.OutOrStdout(), text)
	return err
}

// A Table describes how to print a list of items as text.
type Table[T any] struct {
	Header []string
	Rows   func(T) [][]string // an empty cell is shown as "-"
	Empty  string             // goes to standard error if there are no items

	Optional []string // the headers of the columns that are omitted if all their cells are empty
}

// Print prints items in aligned columns, or as one line of JSON each.
func (t Table[T]) Print(r *Reporter, items []T) error {
	if r.JSON {
		for _, item := range items {
			if err := WriteJSON(r.Cmd.OutOrStdout(), item); err != nil {
				return err
			}
		}
		return nil
	}
	if len(items) == 0 {
		PrintLine(r.Cmd.ErrOrStderr(), t.Empty)
		return nil
	}

	rows := [][]string{t.Header}
	for _, item := range items {
		rows = append(rows, t.Rows(item)...)
	}
	for _, header := range t.Optional {
		column := slices.Index(rows[0], header)
		if slices.ContainsFunc(rows[1:], func(row []string) bool { return row[column] != "" }) {
			continue
		}
		for i := range rows {
			rows[i] = slices.Concat(rows[i][:column], rows[i][column+1:])
		}
	}
	_, err := io.WriteString(r.Cmd.OutOrStdout(), escape.Message(align(rows)))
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
			padding := max(0, widths[i]-displayWidth(text))
			out.WriteString(text + strings.Repeat(" ", padding+2))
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

// Fields is a JSON object.
type Fields map[string]any

// APIJSON encodes a message as the network API does. It includes zero values, so that a script
// need not treat a missing field as zero.
type APIJSON struct{ proto.Message }

// MarshalJSON implements json.Marshaler. A nil message is encoded as null.
func (m APIJSON) MarshalJSON() ([]byte, error) {
	if !m.ProtoReflect().IsValid() {
		return []byte("null"), nil
	}
	return protojson.MarshalOptions{EmitDefaultValues: true}.Marshal(m.Message)
}

// WriteJSON writes value, which may be a protobuf message, as one line with invisible characters
// escaped.
func WriteJSON(stdout io.Writer, value any) error {
	if m, ok := value.(proto.Message); ok {
		value = APIJSON{m}
	}
	text, err := json.Marshal(value, json.Deterministic(true), jsontext.AllowInvalidUTF8(true))
	if err != nil {
		return err
	}
	line := append(escape.JSON(nil, text), '\n')
	_, err = stdout.Write(line)
	return err
}

// ShortDuration formats d with its two largest units, as in 45s, 3m10s, 2h5m or 3d4h.
func ShortDuration(d time.Duration) string {
	const day = 24 * time.Hour
	d = max(d, 0).Round(time.Second)
	switch {
	case d < time.Hour:
		return d.String()
	case d < day:
		return fmt.Sprintf("%dh%dm", d/time.Hour, d%time.Hour/time.Minute)
	}
	return fmt.Sprintf("%dd%dh", d/day, d%day/time.Hour)
}
