package plan

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/leasekeeper/lkactor/actors/internal/runs"
)

// withoutCumulative is the approval ID for an outdated run whose graph has no cumulative task.
const withoutCumulative = "no cumulative task"

// CheckCumulative returns an error if a correction of an earlier run would have to redo a Commit
// that has no Undo. That request could not be withdrawn, so it would block the queue.
func (p *Plan) CheckCumulative() error {
	names := p.cumulativeNames()
	if len(names) == 0 {
		return nil
	}
	isCovered, err := p.cover(names)
	for _, n := range p.declared {
		if err == nil && isCovered[n.Index] && n.Kind == Commit && !n.HasUndo {
			return fmt.Errorf("task %q needs an Undo, because it is Cumulative or comes after such a task", n.Name)
		}
	}
	return err
}

func (p *Plan) cumulativeNames() (names []string) {
	for _, n := range p.declared {
		if n.IsCumulative {
			names = append(names, n.RecordName())
		}
	}
	return names
}

// InheritCumulative makes the tasks cumulative that were so in the stored plan. A rollback to a
// graph without that field then still corrects the later runs.
func (p *Plan) InheritCumulative(stored *Plan) {
	names := SetOf(stored.cumulativeNames())
	for _, n := range p.nodes {
		n.IsCumulative = n.IsCumulative || n.KeepsRecord() && names[cmp.Or(n.PartOf, n).RecordName()]
	}
}

// resolve returns the redo requests of run. For the request runs.Outdated, it adds the record names
// of the cumulative tasks. They include the recorded tasks that p lacks, so that the redo is refused
// and their output does not silently stay.
func (p *Plan) resolve(run StoredRun, found Records) ([]string, error) {
	if !slices.Contains(run.Redos, runs.Outdated) {
		return run.Redos, nil
	}
	names := p.cumulativeNames()
	for _, name := range run.Plan.cumulativeNames() {
		if slices.Contains(found.Unknown, p.graph+"/"+name) {
			names = append(names, name)
		}
	}
	if len(names) == 0 && len(found.Recorded) > 0 && run.Approved != withoutCumulative {
		return nil, NeedsApprovalError{runs.Errorf("an earlier run has changed, but this run's graph has no Cumulative " +
			"task; set that field, or call Resume to keep this run's output"), withoutCumulative}
	}
	return slices.Concat(run.Redos, names), nil
}

// HasCumulativeWork reports whether a cumulative task lacks its record, or is covered by redo.
func (p *Plan) HasCumulativeWork(has Set, redo Redo) bool {
	return slices.ContainsFunc(p.nodes, func(n *Node) bool { return n.IsCumulative && !has[n.RecordKey] }) ||
		slices.ContainsFunc(redo.Covered, func(n *Node) bool { return n.IsCumulative })
}
