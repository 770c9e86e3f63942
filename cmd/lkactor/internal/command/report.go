package command

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
)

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
		say(r.cmd.ErrOrStderr(), t.empty)
		return nil
	}
	var out bytes.Buffer // a tabwriter makes a system call for each cell
	columns := tabwriter.NewWriter(&out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(columns, strings.Join(t.header, "\t"))
	for _, item := range items {
		for _, row := range t.rows(item) {
			for i, cell := range row {
				if cell == "" {
					row[i] = "-"
				}
			}
			fmt.Fprintln(columns, strings.Join(row, "\t"))
		}
	}
	_ = columns.Flush() // cannot fail
	_, err := out.WriteTo(r.cmd.OutOrStdout())
	return err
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
