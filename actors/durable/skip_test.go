//go:build integration

package durable

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors/client"
	jobactor "github.com/leasekeeper/lkactor/actors/job"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const competitors = 50

// A launcher starts a job in the background, and returns a channel for its error.
type launcher func(t *testing.T, cl *client.Client, claim client.Claim, work func()) <-chan error

func launchFunc(t *testing.T, cl *client.Client, claim client.Claim, work func()) <-chan error {
	result := make(chan error, 1)
	go func() {
		_, err := cl.Run(t.Context(), client.Job{Locks: []client.Claim{claim}}, func(context.Context, *client.Group) error {
			work()
			return nil
		})
		result <- err
	}()
	return result
}

func launchTask(t *testing.T, cl *client.Client, claim client.Claim, work func()) <-chan error {
	task := jobactor.Task{Name: "task", Locks: []client.Claim{claim}, Func: func(context.Context, *client.Group) error {
		work()
		return nil
	}}
	result := make(chan error, 1)
	systemOf(t).Root.Spawn(actor.PropsFromFunc(func(ctx actor.Context) {
		switch msg := ctx.Message().(type) {
		case *actor.Started:
			ctx.Spawn(jobactor.Props(cl, task))
		case *jobactor.Done:
			result <- msg.Err
		}
	}))
	return result
}

// An interruption is a transport that changes the leader at the first response that matches a step.
// The request has been applied, but the job does not learn that.
type interruption struct {
	*cluster
	at     step
	depose func()
	done   atomic.Bool
}

// A step is the status of an acquire, such as "GRANTED", or else "MarkDone" or "Release".
type step string

func (s step) matches(resp *pb.Response) bool {
	if resp.GetMarkDone() != nil {
		return s == "MarkDone"
	}
	if resp.GetRelease() != nil {
		return s == "Release"
	}
	return resp.GetAcquire().GetStatus().String() == "ACQUIRE_STATUS_"+string(s)
}

func (i *interruption) RoundTrip(ctx context.Context, req *pb.Request) (*pb.Response, error) {
	resp, err := i.cluster.RoundTrip(ctx, req)
	if !i.at.matches(resp) || i.done.Swap(true) {
		return resp, err
	}
	i.depose()
	return pb.Errorf(pb.Reason_REASON_OUTCOME_UNKNOWN, "the leader has changed").Response(), nil
}

// compete queues jobs behind a holder, and then lets them run. The leader changes when one of them
// first reaches the step. compete returns the jobs' errors in their order of arrival, and the
// indexes of those that ran.
func compete(t *testing.T, launch launcher, opt func(int) client.Option, at step, change string) ([]error, []int) {
	c := newCluster(t, Config{})
	old := c.leader()
	transport := &interruption{cluster: c, at: at, depose: func() { leaderChanges[change](c, old) }}
	cl := client.New(transport)
	defer cl.Close()

	holder, err := cl.NewSession(t.Context(), "holder")
	must(t, err)
	transport.done.Store(true) // the holder's grant is not a step of a job
	_, err = holder.Acquire(t.Context(), "L")
	must(t, err)
	transport.done.Store(false)

	runs := make(chan int, competitors)
	var results []<-chan error
	for i := range competitors {
		results = append(results, launch(t, cl, client.Lock("L", opt(i)), func() { runs <- i }))
		synctest.Wait()
	}
	time.Sleep(10 * time.Second) // lets all jobs arrive, even during an election
	must(t, holder.Close())

	var errs []error
	for _, result := range results {
		errs = append(errs, <-result)
	}
	close(runs)
	var ran []int
	for i := range runs {
		ran = append(ran, i)
	}
	equal(t, "the leader has changed", transport.done.Load() && c.leader() != old, true)
	equal(t, "grants, with that of the holder", c.leader().lock("L").LastToken, 2)
	return errs, ran
}

// forEachInterruption runs a test for both kinds of job, each step and each kind of leader change.
func forEachInterruption(t *testing.T, steps []step, test func(t *testing.T, launch launcher, at step, change string)) {
	changes := slices.Collect(maps.Keys(leaderChanges))
	if testing.Short() {
		changes = []string{"crash"}
	}
	for kind, launch := range map[string]launcher{"Run": launchFunc, "Task": launchTask} {
		for _, at := range steps {
			for _, change := range changes {
				runBubble(t, fmt.Sprint(kind, "/", at, "/", change), func(t *testing.T) { test(t, launch, at, change) })
			}
		}
	}
}

func TestOnceAcrossLeaderChange(t *testing.T) {
	t.Parallel()
	forEachInterruption(t, []step{"GRANTED", "MarkDone"}, func(t *testing.T, launch launcher, at step, change string) {
		errs, ran := compete(t, launch, func(int) client.Option { return client.Once("v") }, at, change)
		must(t, errors.Join(errs...))
		equal(t, "jobs that ran", fmt.Sprint(ran), "[0]")
	})
}

func TestLatestAcrossLeaderChange(t *testing.T) {
	t.Parallel()
	forEachInterruption(t, []step{"REPLACED", "GRANTED"}, func(t *testing.T, launch launcher, at step, change string) {
		const newest = competitors - 1
		errs, ran := compete(t, launch, func(i int) client.Option { return client.Latest(int64(i + 1)) }, at, change)
		must(t, errs[newest])
		for i, err := range errs[:newest] {
			if !errors.Is(err, client.ErrReplaced) {
				t.Errorf("job %d returned %v, want ErrReplaced", i, err)
			}
		}
		equal(t, "jobs that ran", fmt.Sprint(ran), fmt.Sprint([]int{newest}))
	})
}
