package graph_test

import (
	"context"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/graph"
	"github.com/leasekeeper/lkactor/actors/internal/runs"
)

// A blindRole cannot read the table of runs.
type blindRole struct {
	*database
	flagErr error // if not nil, the error of reading the flag that Cancel and Prune set
}

func (b *blindRole) Runs() runs.Store {
	return runsTable{func(context.Context, func(runs.Rows)) error { return runs.ErrNoTable }, b.database}
}

func (b *blindRole) Accepted(ctx context.Context, scope string) (client.Token, error) {
	if b.flagErr != nil && strings.HasSuffix(scope, "/#0") {
		return 0, b.flagErr
	}
	return b.database.Accepted(ctx, scope)
}

func TestBlindRoleIsRefusedEvenIfTheFlagIsUnreadable(t *testing.T) {
	withShop(t, func(s *shop) {
		s.submit("1")
		s.check(s.runs.Cancel(s.Context(), "1"))
		run := func(flagErr error) error {
			load := graph.Task{Name: "load", Work: graph.Checkpoint(&blindRole{s.db, flagErr}, "load", s.work("load"))}
			_, err := graph.Run(s.Context(), s.env.Client, night(load))
			return err
		}
		wantError(s.T, run(nil), runs.ErrNoTable)
		wantError(s.T, run(errQuery), errQuery)
		s.after(0, "")
	})
}

func TestRepeatingOneOfTwoCanceledRedosIsRefused(t *testing.T) {
	withShop(t, func(s *shop) {
		tasks := []graph.Task{s.task("sales"), s.task("sum", "sales")}
		s.finish(tasks...)
		s.redo("1", "sales")
		s.redo("1", "sum")
		s.check(s.runs.Cancel(s.Context(), "1"))
		wantError(s.T, s.runs.Redo(s.Context(), "1", "sum"), runs.ErrOtherRedo)
		s.release("", tasks...)
	})
}
