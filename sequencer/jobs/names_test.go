package jobs_test

import (
	"testing"

	"github.com/leasekeeper/lkactor/sequencer/jobs"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestRunWithADefaultNameMakesGoodOnlyItsOnceValue(t *testing.T) {
	n := newNight(t)
	day := func(value string) string {
		return n.acquire(n.open("sh", pb.MetadataDefaultName, "true"), &pb.AcquireRequest{Lock: "L", Once: value})
	}
	n.end(day("mon"), failed)
	n.end(day("tue"), succeeded)
	checkRows(t, n.ask(jobs.Query{}), "sh FAILING 1/2: failed with exit code 3; then succeeded, "+
		"but unnamed runs may be different jobs; name the job with --name, Name in Go, or name= in Python")
	n.end(day("mon"), succeeded)
	checkRows(t, n.ask(jobs.Query{}), "sh RECOVERED 1/3: recovered; succeeded")
}

func TestRunWhoseIDEndsLikeAnUndoIsNoUndo(t *testing.T) {
	const id = "mon" + pb.GraphUndoSuffix
	n := newNight(t)
	n.end(n.begin("runs/dw/"+id, "runs/dw", pb.MetadataGraphName, "dw", pb.MetadataGraphID, id, pb.MetadataGraphTasks, "2"), failed)
	rows := n.ask(jobs.Query{}).Jobs
	if len(rows) != 1 || rows[0].Health != pb.JobHealth_JOB_HEALTH_FAILING || rows[0].RunCount != 1 {
		t.Errorf("got %v, want one failing job with one run", rows)
	}
}
