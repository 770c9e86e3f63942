package runpage

import (
	"slices"

	"github.com/leasekeeper/lkactor/actors/graph"
)

// maxTasks limits the rows of the grid, and the tasks of each state on the page of a run.
const maxTasks = 2000

// byUrgency orders the states of tasks.
var byUrgency = []graph.TaskState{graph.TaskFailed, graph.TaskBlocked, graph.TaskPending, graph.TaskDone}

// A grid has a column for each run, and a row for each task of any of them.
type grid struct {
	Runs []graph.RunInfo
	Rows []row
	More int // the rows that were left out
}

type row struct {
	Task  string
	Cells []graph.TaskState // empty for a run that lacks the task
}

// gridOf shows each fan-out as one task, with the most urgent state among it and its parts.
func gridOf(runs []graph.RunInfo) grid {
	g := grid{Runs: runs}
	positions := map[string]int{}
	for column, run := range runs {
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
			if *cell == "" || slices.Index(byUrgency, t.State) < slices.Index(byUrgency, *cell) {
				*cell = t.State
			}
		}
	}
	if len(g.Rows) > maxTasks {
		g.Rows, g.More = g.Rows[:maxTasks], len(g.Rows)-maxTasks
	}
	return g
}

// A section has the first tasks of a run that are in one state.
type section struct {
	State graph.TaskState
	Tasks []graph.TaskInfo
	Count int
	More  int
}

func sectionOf(run graph.RunInfo, state graph.TaskState, limit int) section {
	s := section{State: state}
	for _, t := range run.Tasks {
		if t.State == state {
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
		if s := sectionOf(run, state, maxTasks); s.Count > 0 {
			sections = append(sections, s)
		}
	}
	return sections
}
