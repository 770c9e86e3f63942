//go:build integration

package sqlstores

import (
	"context"
	"database/sql"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
	"github.com/leasekeeper/lkactor/actors/graph"
	"github.com/leasekeeper/lkactor/actors/testutil/sqltest"
)

// serveCrashingJob serves a long night, and a job that kills the process. It returns once the night
// is done.
func serveCrashingJob(h *harness) error {
	l, c, ended := sqlfence.NewLedger(h.db, h.dialect), h.engine(), make(chan error, 2)
	serve := func(name string, work func()) {
		g := graph.Graph{Tasks: []graph.Task{h.insert(l, name, func(*sql.Tx) { work() })}}
		ended <- graph.RunsOf(l, h.table+name).Serve(h.ctx, c, graph.Service{
			Build: func(context.Context, string) (graph.Graph, error) { return g, nil },
			OnEnd: func(e graph.Ended) {
				if e.State == graph.RunDone {
					ended <- nil
				}
			},
			Backoff: 200 * time.Millisecond, Logger: slog.New(slog.DiscardHandler),
		})
	}
	go serve("night", func() { time.Sleep(2 * time.Second) })
	go serve("job", func() {
		time.Sleep(200 * time.Millisecond)
		_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
	})
	return <-ended
}

func TestNightFinishesBesideAJobThatCrashesTheProcess(t *testing.T) {
	t.Parallel()
	h := newHarness(t, postgres)
	nights, jobs := graph.RunsOf(h.ledger(), h.table+"night"), graph.RunsOf(h.ledger(), h.table+"job")
	h.check(nights.Submit(h.ctx, "1"))
	h.check(jobs.Submit(h.ctx, "1"))
	state := func(rs *graph.Runs) graph.RunInfo {
		info, err := rs.Status(h.ctx, "1")
		h.check(err)
		return info
	}
	for state(nights).State != graph.RunDone {
		_ = h.child("crashing").Run()
	}
	h.wantRow("night", "0")
	if job := state(jobs); job.State == graph.RunFailed && job.RetryAt.IsZero() {
		t.Errorf("the job was given up: %+v", job)
	}
}

func TestQueryThatKillsPostgreSQLCountsAsACrashLoop(t *testing.T) {
	t.Parallel()
	h, _ := withOwnServer(t, postgres, sqltest.Postgres)
	l := h.ledger()
	rs := graph.RunsOf(l, h.table)
	h.check(rs.Submit(h.ctx, "1"))
	var calls atomic.Int32
	kill := graph.Commit(l, h.table, func(ctx context.Context, _ graph.Attempt, tx *sql.Tx) error {
		calls.Add(1)
		_, err := tx.ExecContext(ctx, "COPY (SELECT 1) TO PROGRAM 'kill -9 $PPID'")
		return err
	})
	e := <-h.serve(rs, graph.Graph{Tasks: []graph.Task{{Name: "a", Work: kill}}}, 0)
	if calls.Load() > 5 || !strings.Contains(e.Err.Error(), "crash loop") {
		t.Errorf("got %v after %d calls", e.Err, calls.Load())
	}
}
