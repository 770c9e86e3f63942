package runpage

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/leasekeeper/lkactor/actors/graph"
)

// maxTasks limits the number of rows in the grid. On the page of a run, it also limits how many
// tasks are listed for each state.
const maxTasks = 2000

// maxIDRunes limits the heading of a column.
const maxIDRunes = 16

// A mark is what the page shows for a run or a task, and is also its CSS class. The mark is usually
// just the state. The marks below are shown instead of the state when they apply, because they
// tell the reader more.
const (
	retrying = "retrying" // it has failed, and is being tried again
	silent   = "silent"   // it has no recent heartbeat, or is overdue
	stale    = "stale"    // the task was running at the last heartbeat of a silent run
	canceled = "canceled" // the task will not start, because its run is canceled
)

// labels has the words for the states and marks whose own names would not be understood.
var labels = map[string]string{
	string(graph.RunWanted):   "queued",
	string(graph.RunBegun):    "running",
	string(graph.TaskWorking): "running",
	silent:                    "no heartbeat, or overdue",
	stale:                     "running at the last heartbeat",
}

// label returns the words for a state or a mark of a run or a task.
func label(mark any) string {
	name := fmt.Sprint(mark)
	return cmp.Or(labels[name], name)
}

// byUrgency lists the states and marks of tasks, the most urgent first.
var byUrgency = []graph.TaskState{
	graph.TaskFailed, stale, retrying, graph.TaskWorking, graph.TaskBlocked, graph.TaskPending, canceled, graph.TaskDone,
}

func markOfTask(run graph.RunInfo, t graph.TaskInfo) graph.TaskState {
	switch {
	case t.State == graph.TaskWorking && run.Silent:
		return stale
	case t.State == graph.TaskPending && run.State == graph.RunCanceled:
		return canceled
	case t.Failures > 0 && (t.State == graph.TaskWorking || t.State == graph.TaskPending):
		return retrying
	case t.State == graph.TaskPending && t.BlockedBy != "":
		return graph.TaskBlocked
	}
	return t.State
}

func markOf(run graph.RunInfo) graph.State {
	switch {
	case run.State != graph.RunBegun && run.State != graph.RunWanted:
		return run.State
	case run.Silent:
		return silent
	case sectionOf(run, 0, graph.TaskFailed).Count > 0:
		return graph.RunFailed
	case run.Failures+run.Crashes+failuresOf(run).Count > 0:
		return retrying
	}
	return run.State
}

func needsAttention(run graph.RunInfo) bool {
	isStopping := run.State == graph.RunCanceled && !run.HeardAt.IsZero()
	return isStopping || slices.Contains([]graph.State{graph.RunFailed, retrying, silent}, markOf(run))
}

// Heading returns the heading of a column. It shortens a long ID to its end or its beginning, unless
// another ID in the grid has that part too.
func (g grid) Heading(id string) string {
	runes := []rune(id)
	if len(runes) <= maxIDRunes {
		return id
	}
	isShared := func(has func(s, part string) bool, part string) bool {
		return slices.ContainsFunc(g.Runs, func(run graph.RunInfo) bool { return run.ID != id && has(run.ID, part) })
	}
	if end := string(runes[len(runes)-maxIDRunes+1:]); !isShared(strings.HasSuffix, end) {
		return "…" + end
	}
	if start := string(runes[:maxIDRunes-1]); !isShared(strings.HasPrefix, start) {
		return start + "…"
	}
	return id
}

func times(n int) string {
	if n == 1 {
		return "once"
	}
	return fmt.Sprint(n, " times")
}

// countsOf returns a text such as "22 of 60 done, 1 failed", or "" if there are no runs.
// It adds up the given queues, and counts the pruned runs as done.
func countsOf(pruned int, queues ...map[graph.State]int) string {
	counts := map[graph.State]int{graph.RunDone: pruned}
	for _, queue := range queues {
		for state, n := range queue {
			counts[state] += n
		}
	}
	total, others := counts[graph.RunDone], []string{""}
	for _, state := range states {
		if n := counts[state]; n > 0 && state != graph.RunDone {
			total += n
			others = append(others, fmt.Sprint(n, " ", label(state)))
		}
	}
	if total == 0 {
		return ""
	}
	return fmt.Sprintf("%d of %d done%s", counts[graph.RunDone], total, strings.Join(others, ", "))
}

// A grid has a column for each run, and a row for each task of any of them.
type grid struct {
	Runs        []graph.RunInfo
	Rows        []row
	HasBackfill bool
	More        int // the number of rows beyond maxTasks
}

type row struct {
	Task  string
	Cells []graph.TaskState // empty for a run that lacks the task
}

// gridOf returns the grid of runs. A fan-out gets a single row, which shows the most urgent state
// among the fan-out and its parts.
func gridOf(runs []graph.RunInfo) grid {
	g := grid{Runs: runs}
	positions := map[string]int{}
	for column, run := range runs {
		g.HasBackfill = g.HasBackfill || run.Backfill
		for _, t := range run.Tasks {
			name := t.Name
			if t.PartOf != "" {
				name = t.PartOf
			}
			position, ok := positions[name]
			if !ok {
				position = len(g.Rows)
				positions[name] = position
				g.Rows = append(g.Rows, row{name, make([]graph.TaskState, len(runs))})
			}
			cell := &g.Rows[position].Cells[column]
			if mark := markOfTask(run, t); *cell == "" || slices.Index(byUrgency, mark) < slices.Index(byUrgency, *cell) {
				*cell = mark
			}
		}
	}
	if len(g.Rows) > maxTasks {
		g.Rows, g.More = g.Rows[:maxTasks], len(g.Rows)-maxTasks
	}
	return g
}

// A section lists the tasks of a run that are in one state. More counts the tasks that it omits.
type section struct {
	State   graph.TaskState
	Tasks   []graph.TaskInfo
	Count   int
	More    int
	IsStale bool // the run has no recent heartbeat
}

func failuresOf(run graph.RunInfo) section { return sectionOf(run, 3, graph.TaskFailed, retrying) }

// currentOf returns the tasks at which a run stands.
func currentOf(run graph.RunInfo) section {
	if s := sectionOf(run, 3, graph.TaskFailed, retrying, stale); s.Count > 0 {
		return s
	}
	return sectionOf(run, 3, graph.TaskWorking)
}

func sectionOf(run graph.RunInfo, limit int, marks ...graph.TaskState) section {
	s := section{State: marks[0], IsStale: run.Silent}
	for _, t := range run.Tasks {
		if slices.Contains(marks, markOfTask(run, t)) {
			s.Count++
			if s.Count <= limit {
				s.Tasks = append(s.Tasks, t)
			}
		}
	}
	s.More = s.Count - len(s.Tasks)
	return s
}

func sectionsOf(run graph.RunInfo) (sections []section) {
	for _, state := range byUrgency {
		if s := sectionOf(run, maxTasks, state); s.Count > 0 {
			sections = append(sections, s)
		}
	}
	return sections
}
