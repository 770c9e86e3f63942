package incident

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/graph"
)

func TestGraphRowCountsBlockedTasks(t *testing.T) {
	step := func(name string, work time.Duration, err error, after ...string) graph.Task {
		return graph.Task{
			Name: name, After: after, Locks: []client.Claim{client.Lock(name)},
			Work: graph.Repeat(func(context.Context, graph.Attempt) error {
				time.Sleep(work)
				return err
			}),
		}
	}
	errSource := errors.New("the source is down")
	// newGraph returns 75 tasks with work. The task "load" ends after a second, and 72 come after it.
	newGraph := func(id string, loadErr, slowErr error) graph.Graph {
		g := graph.Graph{Name: "dw", ID: id, Logger: slog.New(slog.DiscardHandler), Tasks: []graph.Task{
			step("load", time.Second, loadErr),
			step("slow", time.Minute, slowErr),
			step("mail", 0, nil, "slow"),
			step("report", 0, nil, "join", "load"),
			step("archive", 0, nil, "report"),
		}}
		join := graph.Task{Name: "join"}
		for i := range 70 {
			name := fmt.Sprint("part-", i)
			g.Tasks = append(g.Tasks, step(name, 0, nil, "load"))
			join.After = append(join.After, name)
		}
		g.Tasks = append(g.Tasks, join)
		return g
	}
	drained := func(g graph.Graph, after time.Duration) graph.Graph {
		ctx, cancel := context.WithCancel(context.Background())
		time.AfterFunc(after, cancel)
		g.WaitContext = ctx
		return g
	}

	dir := withHistory(t, func(t *testing.T, c *client.Client) {
		// The history must show how each run ends, so their errors do not matter.
		_, _ = graph.Run(t.Context(), c, newGraph("failed", errSource, nil))
		_, _ = graph.Run(t.Context(), c, newGraph("twice", errSource, errSource))
		_, _ = graph.Run(t.Context(), c, drained(newGraph("drained", nil, nil), time.Second/2))
		_, _ = graph.Run(t.Context(), c, drained(newGraph("both", errSource, nil), 2*time.Second))

		link := &cutLink{client: c, at: time.Now().Add(2 * time.Second)}
		doomed := client.New(link)
		defer doomed.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		_, _ = graph.Run(ctx, doomed, newGraph("crashed", errSource, nil))
	})
	for id, want := range map[string]string{
		"failed":  "failed; 2 of 75 done, 1 failed, 72 blocked",
		"twice":   "failed; 0 of 75 done, 2 failed, 72 blocked, 1 more blocked or not started",
		"drained": "; 2 of 75 done, 73 not started",
		"both":    "; 1 of 75 done, 1 failed, 72 blocked, 1 not started",
		"crashed": "crashed or was killed while working; 0 of 75 done, 2 failed, 72 blocked, 1 more blocked or not started",
	} {
		out, err := runJobs(t, dir, "dw/"+id)
		if err != nil || !strings.Contains(out, want+"\n") {
			t.Errorf("%s: %v, want %q in\n%s", id, err, want, out)
		}
	}
}

// A cutLink passes no requests from a time on, which the service cannot tell from a crash.
type cutLink struct {
	client *client.Client
	at     time.Time
}

func (l *cutLink) RoundTrip(ctx context.Context, req *client.Request) (*client.Response, error) {
	if time.Now().Before(l.at) {
		return l.client.Do(ctx, req)
	}
	<-ctx.Done()
	return nil, ctx.Err()
}
