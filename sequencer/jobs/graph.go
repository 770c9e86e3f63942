package jobs

import (
	"fmt"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A graphRun has the tasks of one run of a graph, over all the sessions that have worked on it.
type graphRun struct {
	total  uint32
	tasks  map[string]taskEnd // by name
	failed int
	// complete means that the run has succeeded, so the tasks that are not listed are done.
	complete bool
}

// A taskEnd says how the latest attempt of a task has ended.
type taskEnd struct {
	isDone bool   // otherwise it has failed
	blocks uint32 // the tasks that come after it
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
	if earlier, ok := g.tasks[task]; ok && !earlier.isDone {
		g.failed--
	}
	if !isDone {
		g.failed++
	}
	if g.tasks == nil {
		g.tasks = make(map[string]taskEnd)
	}
	g.tasks[task] = taskEnd{isDone: isDone, blocks: r.number(pb.MetadataGraphBlocks)}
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
		if end, hasEnded := g.tasks[task]; end.isDone {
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

// blocked returns how many tasks are known to come after a failed task that is not being retried.
// The history lacks the dependencies, so the tasks after two failures may or may not be the same.
func (g *graphRun) blocked(open []*Run) (count uint32, isExact bool) {
	if !g.hasFailedTask() {
		return 0, true
	}
	active := make(map[string]bool)
	for _, r := range open {
		active[r.label(pb.MetadataGraphTask)] = true
	}
	culprits := 0
	for task, end := range g.tasks {
		if !end.isDone && end.blocks > 0 && !active[task] {
			culprits++
			count = max(count, end.blocks)
		}
	}
	return count, culprits <= 1
}

// describe returns the counts c as text, in which the blocked tasks stand apart.
func (g *graphRun) describe(c *pb.TaskCounts, open []*Run) string {
	text := fmt.Sprintf("%d of %d done", c.Done, c.Total)
	add := func(n uint32, what string) {
		if n > 0 {
			text += fmt.Sprintf(", %d %s", n, what)
		}
	}
	add(c.Failed, "failed")
	add(c.Active, "in progress")
	blocked, isExact := g.blocked(open)
	blocked = min(blocked, c.NotStarted)
	add(blocked, "blocked")
	if isExact {
		add(c.NotStarted-blocked, "not started")
	} else {
		add(c.NotStarted-blocked, "more blocked or not started")
	}
	return text
}
