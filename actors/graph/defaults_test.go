package graph_test

import (
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/graph"
)

func TestRedoDoesNotRestartAnotherRedoThatWasCanceled(t *testing.T) {
	withShop(t, func(s *shop) {
		tasks := []graph.Task{s.task("sales"), s.task("sum", "sales")}
		s.finish(tasks...)
		s.redo("1", "sales")
		s.check(s.runs.Cancel(s.Context(), "1"))
		err := s.runs.Redo(s.Context(), "1", "sum")
		wantError(s.T, err, client.ErrInvalidArgument)
		wantText(s.T, err, "call Withdraw, and then Redo")
		s.check(s.runs.Withdraw(s.Context(), "1"))
		s.redo("1", "sum")
		s.release("1 undo sum, 1 sum", tasks...)

		// The same holds once the redo has started, although it can no longer be withdrawn.
		s.breakWork("1 undo sales", panicking)
		s.redo("1", "sales")
		s.release("1 undo sum", tasks...)
		s.check(s.runs.Cancel(s.Context(), "1"))
		wantText(s.T, s.runs.Redo(s.Context(), "1", "sum"), "Resume to finish it")
		s.breakWork("1 undo sales", sleep(0))
		s.resume("1")
		s.release("1 undo sales, 1 sales, 1 sum", tasks...)
	})
}

func TestRunRefusesASplitTaskThatStaysAsAJoin(t *testing.T) {
	withShop(t, func(s *shop) {
		run := func(tasks ...graph.Task) error {
			_, err := graph.Run(s.Context(), s.env.Client, night(tasks...))
			return err
		}
		s.check(run(s.task("fetch"), s.task("orders", "fetch")))
		err := run(s.task("fetch"), s.task("east", "fetch"), s.task("west", "fetch"), graph.Task{Name: "orders", After: []string{"east", "west"}})
		wantText(s.T, err, `the graph lacks the recorded task "orders"`)
		s.check(run(s.task("fetch"), graph.Task{Name: "orders", After: []string{"fetch"}}, s.task("report", "orders")))
		s.after(0, "1 fetch, 1 orders, 1 report")
	})
}

func TestApprovalOfACheckpointThatBecameARepeatOutlastsAFailure(t *testing.T) {
	withShop(t, func(s *shop) {
		s.submit("1")
		s.breakWork("1 load", failing(1000))
		s.release("1 fetch", graph.Task{Name: "fetch", Work: graph.Checkpoint(s.db, "fetch", s.work("fetch"))}, s.task("load", "fetch"))
		tasks := []graph.Task{task("fetch", sleep(0)), s.task("load", "fetch")}
		s.resume("1")
		s.release("", tasks...)
		s.wantStatus("1", `failed: the graph lacks the recorded task "fetch"`)
		s.breakWork("1 load", failing(1))
		s.resume("1")
		s.release("1 load", tasks...)
	})
}

func TestPruneKeepsTheUsersOwnRecords(t *testing.T) {
	withShop(t, func(s *shop) {
		s.finish(s.task("a"))
		export := [2]string{"g/export", "1"}
		s.db.do(func() { s.db.records[export] = true })
		s.resume("1") // the stored plan now lists the record as unknown
		s.release("", s.task("a"))
		s.check(s.runs.Prune(s.Context(), time.Now()))
		if got := s.rowsOf("1"); got != "[g/export pruned with a plan: false]" {
			s.Errorf("the run has the rows %s", got)
		}
	})
}
