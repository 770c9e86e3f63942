package review

import (
	"io"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/oplog"
)

// Scripts in testdata: a log, one operation on each line. What stands behind "=>" is the recorded answer; the
// others are not recorded. The output is the summary. go test -rewrite writes it anew after a change that is
// meant; read the difference aloud.
func TestScripts(t *testing.T) {
	datadriven.RunTest(t, "testdata/summaries", func(t *testing.T, d *datadriven.TestData) string {
		var log strings.Builder
		recorded := []string{""} // by number
		for line := range strings.Lines(d.Input + "\n") {
			op, answer, _ := strings.Cut(strings.TrimSpace(line), " => ")
			log.WriteString(op + "\n")
			if !strings.HasPrefix(op, "{") {
				recorded = append(recorded, answer)
			}
		}
		in := oplog.NewDecoder(strings.NewReader(log.String()), "script", oplog.Lines)
		r := New(false)
		for number := int64(1); ; number++ {
			var op lease.Operation
			record, err := in.NextRecord(&op)
			if err == io.EOF {
				break
			} else if err != nil {
				t.Fatal(err)
			}
			r.Do(number, &op, record.Op, recorded[number])
		}
		var out strings.Builder
		for _, k := range r.Kinds {
			out.WriteString(r.Line(k) + "\n")
		}
		return out.String()
	})
}
