package command

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
)

// TestHistoryFiles runs testdata/history. The directive "file" sets the content of a history file,
// without a final newline, and "lkactor" runs a command on it.
func TestHistoryFiles(t *testing.T) {
	var file string
	datadriven.RunTest(t, "testdata/history", func(t *testing.T, d *datadriven.TestData) string {
		if d.Cmd == "file" {
			file = d.Input
			return ""
		}
		args, picture := append(strings.Fields(d.Input), "-"), filepath.Join(t.TempDir(), "out.svg")
		if strings.HasSuffix(d.Input, "svg") {
			args = append(args, "-o", picture)
		}
		code, stdout, stderr := invoke(t, args, strings.NewReader(file))
		if svg, err := os.ReadFile(picture); err == nil {
			stdout += fmt.Sprintf("the picture mentions %d tokens\n", strings.Count(string(svg), "token "))
		}
		return fmt.Sprintf("%s%sexit code %d", strings.ReplaceAll(stdout, "\n\n", "\n"), stderr, code)
	})
}
