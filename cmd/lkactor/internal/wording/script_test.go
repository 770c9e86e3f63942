package wording

import (
	"io"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/leasekeeper/lkactor/actors/story"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/oplog"
)

// Scripts in testdata: a log, one operation on each line, and what is told of it
// under the commands text and json. After a change that is meant, go test -rewrite
// writes them anew; read the difference.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			log := oplog.NewDecoder(strings.NewReader(d.Input), path, oplog.Lines)
			var clock *Clock
			var out []byte
			s := story.New(func(e *story.Event) {
				if d.Cmd == "json" {
					out = append(out, clock.JSON(e)...)
				} else {
					out = clock.Text(out, e)
				}
			})
			for {
				var op lease.Operation
				record, err := log.NextRecord(&op)
				if err == io.EOF {
					return string(out)
				} else if err != nil {
					d.Fatalf(t, "%v", err)
				}
				s.DoForm(&op, oplog.FormOf(&op, record.Op))
			}
		})
	})
}
