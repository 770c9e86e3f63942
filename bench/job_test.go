package bench_test

import (
	"context"
	"errors"
	"strconv"
	"testing"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/job"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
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
	system := systemtest.New(tb)
	c := s.start(tb, system)
	audit := newAudit(s)
	return func(n int) error {
		sched := &scheduler{client: c, audit: audit, unstarted: n, slots: map[*actor.PID]int{}, result: make(chan error, 1)}
		pid := system.Root.Spawn(actor.PropsFromFunc(sched.Receive))
		err := <-sched.result
		stopErr := system.Root.StopFuture(pid).Wait()
		auditErr := audit.check(n)
		return errors.Join(err, stopErr, auditErr)
	}
}

// A scheduler runs jobs in a fixed number of slots. A job's slot determines its lock.
type scheduler struct {
	client    *client.Client
	audit     *audit
	unstarted int
	slots     map[*actor.PID]int // of the running jobs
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
	lock := s.audit.lockName(slot)
	task := job.Task{
		Name:  strconv.Itoa(slot),
		Locks: []client.Claim{client.Lock(lock)},
		Func: func(_ context.Context, g *client.Group) error {
			return s.audit.hold(slot, g.Lease(lock).Token())
		},
	}
	pid := ctx.Spawn(job.Props(s.client, task))
	s.slots[pid] = slot
}

// finish records the end of a job, and starts the next one in its slot unless a job has failed.
func (s *scheduler) finish(ctx actor.Context, done *job.Done) {
	slot := s.slots[done.PID]
	s.err = errors.Join(s.err, done.Err)
	delete(s.slots, done.PID)
	if s.err == nil && s.unstarted > 0 {
		s.start(ctx, slot)
	}
	if len(s.slots) == 0 {
		s.result <- s.err
	}
}
