package bench_test

import (
	"context"
	"errors"
	"strconv"
	"testing"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/job"
)

func TestJobLoads(t *testing.T) {
	for _, s := range setups {
		t.Run(s.String(), func(t *testing.T) {
			t.Parallel()
			run := jobLoad(t, s)
			if err := run(minOpsPerSession * s.sessions); err != nil {
				t.Error(err)
			}
		})
	}
}

func jobLoad(tb testing.TB, s setup) load {
	system := newSystem(tb)
	c := s.start(tb, system)
	audit := newAudit(s)
	return func(n int) error {
		sched := &scheduler{client: c, audit: audit, unstarted: n, result: make(chan error, 1)}
		pid := system.Root.Spawn(actor.PropsFromFunc(sched.Receive))
		err := <-sched.result
		stopErr := system.Root.StopFuture(pid).Wait()
		auditErr := audit.check(n)
		return errors.Join(err, stopErr, auditErr)
	}
}

// A scheduler runs jobs in a fixed number of slots. A job is named after its slot, which determines
// its lock.
type scheduler struct {
	client    *client.Client
	audit     *audit
	unstarted int
	running   int
	err       error
	result    chan error // receives err after the last job
}

func (s *scheduler) Receive(ctx actor.Context) {
	switch msg := ctx.Message().(type) {
	case *actor.Started:
		for slot := range min(s.audit.setup.sessions, s.unstarted) {
			s.start(ctx, slot)
		}
	case *job.Done:
		s.finish(ctx, msg)
	}
}

func (s *scheduler) start(ctx actor.Context, slot int) {
	s.unstarted--
	s.running++
	lock := s.audit.lockName(slot)
	task := job.Task{
		Name:  strconv.Itoa(slot),
		Locks: []client.Claim{client.Lock(lock)},
		Func: func(_ context.Context, g *client.Group) error {
			return s.audit.hold(slot, g.Lease(lock).Token())
		},
	}
	producer := job.Run(s.client, task)
	ctx.Spawn(actor.PropsFromProducer(producer))
}

// finish records the end of a job, and starts the next one in its slot unless a job has failed.
func (s *scheduler) finish(ctx actor.Context, done *job.Done) {
	slot, err := strconv.Atoi(done.Name)
	s.err = errors.Join(s.err, done.Err, err)
	s.running--
	if s.err == nil && s.unstarted > 0 {
		s.start(ctx, slot)
	}
	if s.running == 0 {
		s.result <- s.err
	}
}
