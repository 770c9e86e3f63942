package graph_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/graph"
	"github.com/leasekeeper/lkactor/actors/internal/runs"
	"github.com/leasekeeper/lkactor/actors/locktest"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
)

// forEachFailingQuery calls test repeatedly, each time with a new run that is half done. In the nth
// call, the nth query fails. It stops when test makes fewer than n queries.
func forEachFailingQuery(t *testing.T, test func(s *shop, tasks []graph.Task)) {
	for n, isReached := 1, true; isReached; n++ {
		withShop(t, func(s *shop) {
			tasks := []graph.Task{s.fanOut(func() []string { return []string{"x", "y"} }), s.task("sum", "load")}
			s.submit("1")
			s.breakWork("1 y", failing(1))
			_, _ = graph.Run(s.Context(), s.env.Client, night(tasks...))
			s.after(0, "1 list, 1 x")
			s.db.do(func() { s.db.failsAt = s.db.queries + n })
			test(s, tasks)
			s.db.do(func() { isReached = s.db.queries >= s.db.failsAt })
		})
	}
}

func TestFailedQueryIsNeverTakenForAMissingRecord(t *testing.T) {
	forEachFailingQuery(t, func(s *shop, tasks []graph.Task) {
		for range 2 {
			_, _ = graph.Run(s.Context(), s.env.Client, night(tasks...))
		}
		s.after(0, "1 y, 1 sum")
	})
	forEachFailingQuery(t, func(s *shop, _ []graph.Task) {
		info, err := s.runs.Status(s.Context(), "1")
		if s.db.queries >= s.db.failsAt && !errors.Is(err, errQuery) {
			s.Errorf("got %+v, %v", info, err)
		}
	})
}

// A codedLedger has a code for every error.
type codedLedger struct{ *database }

func (l codedLedger) Runs() runs.Store { return codedTable{l.database.Runs()} }

type codedTable struct{ runs.Store }

func (codedTable) Code(error) string { return "E42" }

func TestReasonHasTheCodeOfTheDatabase(t *testing.T) {
	withShop(t, func(s *shop) {
		s.submit("1")
		a := graph.Task{Name: "a", Work: graph.Checkpoint(codedLedger{s.db}, "a", failing(1))}
		_, _ = graph.Run(s.Context(), s.env.Client, night(a))
		s.wantStatus("1", "failed: a task has failed; a failed: returned an error (E42)")
	})
}

func TestLostLeadInterruptsATaskThatWasToBeRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		election, quiet := new(lateElection), slog.New(slog.DiscardHandler)
		system := systemtest.New(t)
		retried, lost := task("retried", failing(1)), task("lost", failing(1))
		retried.Backoff, lost.Attempts = time.Minute, 1
		time.AfterFunc(time.Second, func() { election.isOver.Store(true) })
		_ = actors.Lead(t.Context(), system, actors.Config{Logger: quiet}, election, func(_ context.Context, c *client.Client) error {
			wantError(t, check(t, c, night(retried, lost), "retried interrupted 1", "lost failed 1"), client.ErrLeadLost)
			return nil
		})
	})
}

func TestInvalidArgumentsAreRefused(t *testing.T) {
	withShop(t, func(s *shop) {
		ctx, slash := s.Context(), graph.RunsOf(s.db, "a/b")
		build := func(context.Context, string) (graph.Graph, error) { return graph.Graph{}, nil }
		errOf := func(_ any, err error) error { return err }
		for i, err := range []error{
			s.runs.Serve(ctx, nil, graph.Service{}),
			s.runs.Serve(ctx, nil, graph.Service{Build: build, Overlap: -1}),
			s.runs.Serve(ctx, nil, graph.Service{Build: build, Backoff: -1}),
			slash.Serve(ctx, nil, graph.Service{Build: build}),
			slash.Submit(ctx, "1"),
			slash.Cancel(ctx, "1"),
			errOf(slash.List(ctx, graph.Query{})),
			errOf(s.runs.List(ctx, graph.Query{Limit: -1})),
			errOf(s.runs.List(ctx, graph.Query{State: "running"})),
			errOf(graph.Run(ctx, nil, night(graph.Task{Name: "a", Work: graph.Repeat(nil)}))),
		} {
			if !errors.Is(err, client.ErrInvalidArgument) {
				s.Errorf("call %d returned %v", i, err)
			}
		}
		wantError(s.T, errOf(s.runs.Status(ctx, "a/b")), graph.ErrUnknownRun)
		wantError(s.T, errOf(s.runs.List(ctx, graph.Query{Before: "1"})), graph.ErrUnknownRun)
	})
}

func TestInvalidPartNamesItsFault(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		l := new(locktest.Ledger[int])
		list := func(context.Context, graph.Attempt) ([]string, error) { return []string{"x"}, nil }
		for fault, part := range map[string]graph.Task{
			"wrap the task's function": {Work: graph.Checkpoint(embeddingLedger{l}, "x", sleep(0))},
			"must not be negative":     {Work: graph.Checkpoint(l, "x", sleep(0)), Attempts: -1},
			"no Name or After":         {Work: graph.Checkpoint(l, "x", sleep(0)), After: []string{"load"}},
		} {
			load := graph.Task{Name: "load", Work: graph.Expand(l, "list", list, func(string) graph.Task { return part })}
			wantText(t, check(t, env.Client, night(load), "load failed 1"), fault)
		}
	})
}

func TestSettingsOfAGraphReachEveryJob(t *testing.T) {
	withShop(t, func(s *shop) {
		s.finish(s.task("a"), s.task("b", "a"))
		s.redo("1", "b")
		g := night(s.task("a"), s.task("b", "a"))
		g.TTL, g.Metadata = time.Minute, map[string]string{"team": "data"}
		defer s.serve(graph.Service{Build: func(context.Context, string) (graph.Graph, error) { return g, nil }})()
		time.Sleep(time.Second / 2)
		for _, want := range []string{"g/1/b (undo) 1m0s data   ", "g/1/b 1m0s data b 1 a"} {
			var got []string
			for session, err := range admin.New(s.env.Client).Sessions(s.Context(), "") {
				s.check(err)
				if labels := session.Info.Metadata; strings.HasPrefix(session.Info.Name, "g/") {
					got = append(got, fmt.Sprintln(session.Info.Name, session.Ttl.AsDuration(), labels["team"],
						labels["graph.task"], labels["graph.done"], labels["graph.after"]))
				}
			}
			if len(got) != 1 || got[0] != want+"\n" {
				s.Errorf("got the jobs %q, want %q", got, want)
			}
			time.Sleep(time.Second)
		}
		want(s.T, "labels of the graph", len(g.Metadata), 1)
	})
}

func TestTextOfAResult(t *testing.T) {
	for text, result := range map[string]graph.Result{
		"a: succeeded":                 {Name: "a", Status: graph.Succeeded, Attempts: 1},
		"a: failed (attempts: 2): 503": {Name: "a", Status: graph.Failed, Attempts: 2, Err: errSource},
	} {
		want(t, "text", result.String(), text)
	}
}
