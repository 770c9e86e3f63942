package graph_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/graph"
	"github.com/leasekeeper/lkactor/actors/internal/runs"
	"github.com/leasekeeper/lkactor/actors/locktest"
)

func returning(err error) workFunc {
	return func(context.Context, graph.Attempt) error { return fmt.Errorf("load: %w", err) }
}

// errorOfChangingRun returns the error of a run whose ledger keeps losing a record.
func errorOfChangingRun(t *testing.T, c *client.Client) error {
	l := new(ledger)
	forget := func(context.Context, graph.Attempt) error { l.Forget("other/a", "1"); return nil }
	g := night(l.task("a", "other-a", sleep(1)), task("forget", forget, "a"))
	g.Name = "other"
	_, err := graph.Run(t.Context(), c, g)
	wantText(t, err, "the ledger has changed")
	return err
}

func TestTaskErrorIsNotMistakenForARunError(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		for _, err := range []error{
			fence.ErrUnavailable, runs.Outage{Database: "another"}, client.ErrLeadLost, client.ErrClosed,
			graph.ErrCanceled, errorOfChangingRun(t, env.Client),
		} {
			l := new(ledger)
			for _, bad := range []graph.Task{
				l.task("bad", "bad", returning(err)), l.checkpoint("bad", returning(err)), task("bad", returning(err)),
			} {
				var others atomic.Int32
				g := night(bad, task("other", counting(&others, sleep(time.Second))), l.task("recorded", "t", sleep(1)))
				l.Forget("g/recorded", "1")
				wantError(t, check(t, env.Client, g, "bad failed 3", "other succeeded 1", "recorded succeeded 1"), err)
				want(t, "calls of the other task", others.Load(), 1)
			}
		}
	})
}

func TestOutageThatOnlyTheWorkHasSeenRestartsTheRun(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		l := new(ledger)
		var downloads, uploads atomic.Int32
		upload := l.checkpoint("upload", func(ctx context.Context, _ graph.Attempt) error {
			l.SetUnavailable(uploads.Add(1) == 1)
			defer l.SetUnavailable(false)
			_, err := l.Done(ctx, "other", "1")
			return err
		}, "download")
		upload.Attempts = 1
		g := night(task("download", counting(&downloads, sleep(1))), upload)
		_ = check(t, env.Client, g, "download succeeded 1", "upload recovered 2")
		want(t, "downloads", downloads.Load(), 2)
	})
}

func TestServeRetriesATaskThatReturnsErrLeadLostOrErrRevoked(t *testing.T) {
	for _, err := range []error{client.ErrLeadLost, client.ErrRevoked, client.ErrSessionNotFound} {
		withShop(t, func(s *shop) {
			s.submit("1")
			s.breakWork("1 a", returning(err))
			drain := s.serve(graph.Service{}, s.task("a"))
			s.after(time.Second, "")
			s.wantStatus("1", "failed: a task has failed; a failed")
			s.breakWork("1 a", nil)
			s.after(time.Minute, "1 a")
			s.check(drain())
		})
	}
}
