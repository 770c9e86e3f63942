package jobs

import (
	"fmt"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A graphRun has the tasks of one run of a graph, over all the sessions that have worked on it.
type graphRun struct {
	total uint32
	// tasks says for each task that has ended whether it is done, or else has failed.
	tasks  map[string]bool
	failed int
	// complete means that the run has succeeded, so the tasks that are not listed are done.
	complete bool
}

func (r *Run) isTask() bool { return r.label(pb.MetadataGraphTask) != "" }

// add notes the end of a task's attempt, or of the run's own job.
func (g *graphRun) add(r *Run, state pb.RunState) {
	if !r.isTask() {
		g.total = r.number(pb.MetadataGraphTasks)
		g.complete = state == pb.RunState_RUN_STATE_SUCCEEDED
		if g.complete {
			g.tasks = nil
			g.failed = 0
		}
		return
	}

	isDone := r.makesGood(state)
	if !isDone && !r.isFailure(state) {
		return
	}
	task := r.label(pb.MetadataGraphTask)
	if wasDone, ok := g.tasks[task]; ok && !wasDone {
		g.failed--
	}
	if !isDone {
		g.failed++
	}
	if g.tasks == nil {
		g.tasks = make(map[string]bool)
	}
	g.tasks[task] = isDone
}

func (g *graphRun) hasFailedTask() bool { return g != nil && g.failed > 0 }

// counts counts the tasks, given the sessions that are open. g is nil if none has ended.
func (g *graphRun) counts(open []*Run) *pb.TaskCounts {
	if g == nil {
		g = new(graphRun)
	}
	c := &pb.TaskCounts{Total: g.total, Done: uint32(len(g.tasks) - g.failed), Failed: uint32(g.failed)}
	active := make(map[string]bool)
	for _, r := range open {
		c.Total = max(c.Total, r.number(pb.MetadataGraphTasks))
		task := r.label(pb.MetadataGraphTask)
		if task == "" || active[task] {
			continue
		}
		active[task] = true
		c.Active++
		if isDone, hasEnded := g.tasks[task]; isDone {
			c.Done--
		} else if hasEnded {
			c.Failed--
		}
	}
	seen := c.Done + c.Failed + c.Active
	c.Total = max(c.Total, seen)
	if g.complete {
		c.Done += c.Total - seen
	} else {
		c.NotStarted = c.Total - seen
	}
	return c
}

func describeTasks(c *pb.TaskCounts) string {
	text := fmt.Sprintf("%d of %d done", c.Done, c.Total)
	add := func(n uint32, what string) {
		if n > 0 {
			text += fmt.Sprintf(", %d %s", n, what)
		}
	}
	add(c.Failed, "failed")
	add(c.Active, "in progress")
	add(c.NotStarted, "not started")
	return text
}
