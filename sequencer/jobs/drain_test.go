package jobs_test

import (
	"strings"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/jobs"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestDrainDoesNotHideAFailedTask(t *testing.T) {
	for want, report := range map[string]string{
		"drained": `{"drained":true,"done":1,"notStarted":{"count":1}}`,
		"failed":  `{"drained":true,"done":1,"failed":{"count":1}}`,
	} {
		t.Run(want, func(t *testing.T) {
			n := newNight(t)
			labels := []string{pb.MetadataGraphName, "dw", pb.MetadataGraphID, "1", pb.MetadataGraphTasks, "2"}
			run := n.begin("runs/dw/1", "runs/dw", labels...)
			n.pass(time.Second)
			n.end(n.open("runs/dw/1", append(labels, pb.MetadataGraphReport, report)...), nil)
			n.end(run, failed)

			runs := n.ask(jobs.Query{Text: "dw/1"}).Runs
			if len(runs) != 1 || !strings.HasPrefix(runs[0].Text, want) {
				t.Errorf("got %v, want one run that says %q", runs, want)
			}
		})
	}
}
