package job_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/job"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A flakyServer is a transport to an engine in memory, which a test can restart or make unreliable.
type flakyServer struct {
	*harness
	engine     atomic.Pointer[actors.Engine]
	duplicates atomic.Bool // the first response to each request is lost
	down       atomic.Bool
}

func (s *flakyServer) RoundTrip(ctx context.Context, req *pb.Request) (*pb.Response, error) {
	if s.down.Load() {
		return nil, errors.New("down")
	}
	if s.duplicates.Load() {
		_, _ = s.engine.Load().Transport().RoundTrip(ctx, req)
	}
	return s.engine.Load().Transport().RoundTrip(ctx, req)
}

func (s *flakyServer) restart(*client.Group) {
	engine, err := actors.Start(systemtest.New(s.t), actors.Config{ForgetOnce: true})
	check(s.t, err)
	s.t.Cleanup(func() { check(s.t, engine.Stop(context.Background())) })
	s.engine.Store(engine)
}

// forceEnd also stands for a pause, in which the session ends while no time passes for the job.
func (s *flakyServer) forceEnd(g *client.Group) {
	_, _ = admin.New(s.engine.Load().Client()).RevokeSession(s.t.Context(), g.Session().ID(), true)
}

func (s *flakyServer) loseResponses(*client.Group) { s.duplicates.Store(true) }

// failOver takes longer than a failed job waits for its close.
func (s *flakyServer) failOver(*client.Group) {
	s.down.Store(true)
	time.AfterFunc(7*time.Second, func() { s.down.Store(false) })
}

func TestJobSucceedsOnlyIfItsLeasesHaveLasted(t *testing.T) {
	type fault = func(*flakyServer, *client.Group)
	slowly := func(f fault) fault {
		return func(s *flakyServer, g *client.Group) {
			f(s, g)
			s.failOver(g)
		}
	}
	for name, tt := range map[string]struct {
		fault fault
		want  error
	}{
		"forced end":                {(*flakyServer).forceEnd, client.ErrLeaseLost},
		"forced end, then failover": {slowly((*flakyServer).forceEnd), client.ErrLeaseLost},
		"restart":                   {(*flakyServer).restart, client.ErrLeaseLost},
		"lost responses":            {(*flakyServer).loseResponses, nil},
		"failover":                  {slowly((*flakyServer).loseResponses), nil},
	} {
		for _, kind := range []string{"func", "actor", "once"} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				inBubble(t, func(t *testing.T, h *harness) {
					s := &flakyServer{harness: h}
					s.restart(nil)
					c := client.New(s)
					defer c.Close()

					task := job.Task{Locks: claims("L")}
					if kind == "once" {
						task.Locks = []client.Claim{client.Lock("L", client.Once("v"))}
					}
					if kind == "actor" {
						task.Actor = func(g *client.Group) *actor.Props {
							return actor.PropsFromFunc(func(ctx actor.Context) {
								if _, ok := ctx.Message().(*actor.Started); ok {
									tt.fault(s, g)
									ctx.Stop(ctx.Self())
								}
							})
						}
					} else {
						task.Func = func(_ context.Context, g *client.Group) error {
							tt.fault(s, g)
							return nil
						}
					}
					p := h.newParent()
					p.send(func(ctx actor.Context) { ctx.Spawn(job.Props(c, task)) })
					wantError(t, p.result(), tt.want)

					_, recorded, err := c.Read(t.Context(), "L", "lkactor.once")
					check(t, err)
					wantEqual(t, "recorded", recorded, kind == "once" && tt.want == nil)
				})
			})
		}
	}
}
