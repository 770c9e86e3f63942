//go:build linux

package e2e

import (
	"context"
	"log/slog"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/graph"
	"github.com/leasekeeper/lkactor/actors/locktest"
)

// A graphJob is the first attempt of a graph's only task. The task may have two attempts, and all
// later calls of its work fail.
type graphJob struct {
	*goJob
	task graph.Result // set before ended is closed
}

func startGraph(tr *trial) runningJob {
	job, c := newGoJob(tr)
	j := &graphJob{goJob: job}
	work := func(ctx context.Context, a graph.Attempt) error {
		if j.group != nil {
			return errWork
		}
		return j.perform(ctx, a.Group)
	}
	task := graph.Task{
		Name: "task", Locks: []client.Claim{client.Lock(j.name)}, Work: graph.Repeat(work),
		Attempts: 2, Backoff: time.Millisecond,
	}
	if tr.once {
		tr.ledger = new(locktest.Ledger[int])
		task.Work = graph.Checkpoint(tr.ledger, j.name, work)
	}
	g := graph.Graph{Name: j.name, ID: onceValue, Tasks: []graph.Task{task}, TTL: j.ttl, Logger: slog.New(slog.DiscardHandler)}
	ctx, cancel := context.WithCancel(tr.t.Context())
	j.cancel = cancel
	go func() {
		defer close(j.ended)
		var results []graph.Result
		results, j.err = graph.Run(ctx, c, g)
		j.task = results[0]
	}()
	return j
}

func (j *graphJob) finish() {
	close(j.mayEnd)
	j.awaitClosed("the result", j.ended)
	j.expect("the work was called", j.group != nil, j.begins())
	j.expect("the task, "+j.task.String(), j.verdict(), j.graph)
	j.expect("Run has succeeded", j.err == nil, j.graph == "done")
}

// verdict says whether the first attempt was the last, has counted, or was free.
func (j *graphJob) verdict() string {
	if j.task.Done() {
		return "done"
	}
	return map[int]string{0: "final", 1: "final", 2: "retried", 3: "free"}[j.task.Attempts]
}
