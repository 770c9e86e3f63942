package job_test

import (
	"context"
	"io"
	"log/slog"
	"regexp"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/job"
	"github.com/leasekeeper/lkactor/actors/logtest"
)

// Each job has no parent, and is stopped after a second.
func TestJobLogsWhatNoParentWouldLearn(t *testing.T) {
	const failed = `ERROR msg="job without a parent failed" job=a error=`
	for name, test := range map[string]struct {
		work func(*harness, *client.Group) error // nil for an actor that leaves another behind
		want []string                            // patterns that match exactly once
	}{
		"success": {work: func(*harness, *client.Group) error { return nil }},
		"error":   {func(*harness, *client.Group) error { return io.EOF }, []string{failed + "EOF"}},
		"panic": {
			func(_ *harness, g *client.Group) error {
				if g.Lease("L").Token() == 1 {
					panic("bug")
				}
				return nil
			},
			[]string{`ERROR msg="job panicked" stack=.*log_test.go.* job=a value=bug`},
		},
		"failure to close": {
			func(h *harness, _ *client.Group) error {
				h.Disconnect("a")
				return nil
			},
			[]string{`WARN msg="session will expire because it could not be closed" job=a`},
		},
		"loss": {
			func(h *harness, _ *client.Group) error {
				_, err := h.Client.Revoke(context.Background(), "L", 1, true)
				return err
			},
			[]string{`WARN msg="a lease was lost before its session was closed" job=a`, failed},
		},
		"leftover": {want: []string{
			`:11\.\d+\S* level=WARN msg="a job keeps its locks until these actors have stopped" actors=\S+/actor/`,
			`ERROR msg="job panicked" job=a value=bug`,
			failed,
		}},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, h *harness) {
				var log logtest.Buffer
				newLogger := func(*actor.ActorSystem) *slog.Logger { return slog.New(slog.NewTextHandler(&log, nil)) }
				system := actor.NewActorSystem(actor.WithLoggerFactory(newLogger))
				task := actorTask(leavesBehind(time.Minute))
				if test.work != nil {
					task.Actor = nil
					task.Func = func(_ context.Context, g *client.Group) error { return test.work(h, g) }
				}
				pid := system.Root.Spawn(actor.PropsFromProducer(job.Run(h.Client, task)))
				time.Sleep(time.Second)
				system.Root.Stop(pid)
				time.Sleep(2 * time.Minute)

				count := func(pattern string) int {
					return len(regexp.MustCompile(pattern).FindAllString(log.String(), -1))
				}
				for _, pattern := range test.want {
					wantEqual(t, "matches of "+pattern, count(pattern), 1)
				}
				wantEqual(t, "records of the job in "+log.String(), count(`job=a|a job keeps`), len(test.want))
			})
		})
	}
}
