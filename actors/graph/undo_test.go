package graph_test

import (
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/graph"
)

func TestRevokedUndoWaitsForAnOperator(t *testing.T) {
	withShop(t, func(s *shop) {
		s.submit("1")
		defer s.serve(graph.Service{}, s.task("a"))()
		s.after(time.Minute, "1 a")

		s.breakWork("1 undo a", sleep(time.Hour))
		s.redo("1", "")
		s.after(time.Second, "")
		s.breakWork("1 undo a", nil)
		revoke(s.T, s.env.Client, "g/1/a (undo)", false)
		s.after(10*time.Minute, "")
		s.wantStatus("1", "failed: a task has failed; a failed: cannot undo the task: an operator has revoked its lock")

		s.check(s.runs.Resume(s.Context(), "1"))
		s.after(time.Minute, "1 undo a, 1 a")
	})
}
