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
		result <- cl.WithLocks(t.Context(), []client.Claim{claim}, func(context.Context, *client.Group) error {
			work()
			return nil
		})
	}()
	return result
}

func launchTask(t *testing.T, cl *client.Client, claim client.Claim, work func()) <-chan error {
	task := jobactor.Task{Name: "task", Locks: []client.Claim{claim}, Func: func(context.Context, *client.Group) error {
		work()
		return nil
	}}
	result := make(chan error, 1)
	newSystem(t).Root.Spawn(actor.PropsFromFunc(func(ctx actor.Context) {
		switch msg := ctx.Message().(type) {
		case *actor.Started:
			ctx.Spawn(actor.PropsFromProducer(jobactor.Run(cl, task)))
		case *jobactor.Done:
			result <- msg.Err
		}
	}))
	return result
}

// An interruption is a transport that changes the leader when a job first writes a key. The write
// is applied, but the job does not learn that.
type interruption struct {
	*cluster
	key    string
	depose func()
	done   atomic.Bool
}

func (i *interruption) RoundTrip(ctx context.Context, req *pb.Request) (*pb.Response, error) {
	resp, err := i.cluster.RoundTrip(ctx, req)
	if req.GetWrite().GetKey() != i.key || i.done.Swap(true) {
		return resp, err
	}
	i.depose()
	return pb.Errorf(pb.Reason_REASON_OUTCOME_UNKNOWN, "the leader has changed").Response(), nil
}

// compete queues jobs behind a holder, and then lets them run. The leader changes when one of them
// first writes the key. compete returns the jobs' errors in their order of arrival, and the indexes
// of those that ran.
func compete(t *testing.T, launch launcher, opt client.Option, key, change string) (errs []error, ran []int) {
	c := newCluster(t, Config{})
	old := c.leader()
	old.acquire("L")
	transport := &interruption{cluster: c, key: key, depose: func() { leaderChanges[change](c, old) }}
	cl := client.New(transport)
	defer cl.Close()

	runs := make(chan int, competitors)
	var results []<-chan error
	for i := range competitors {
		results = append(results, launch(t, cl, client.Lock("L", opt), func() { runs <- i }))
		synctest.Wait()
	}
	equal(t, "waiters", old.lock("L").WaiterCount, competitors)
	old.do(&pb.RevokeRequest{Lock: "L", Token: 1, Force: true})

	for _, result := range results {
		errs = append(errs, <-result)
	}
	close(runs)
	for i := range runs {
		ran = append(ran, i)
	}
	equal(t, "the leader has changed", transport.done.Load() && c.leader() != old, true)
	return errs, ran
}

// forEachInterruption runs a test for both kinds of job and each kind of leader change: once while
// a job checks that it may write, and once while it writes its record to the key.
func forEachInterruption(t *testing.T, record string, test func(t *testing.T, launch launcher, key, change string)) {
	changes := slices.Collect(maps.Keys(leaderChanges))
	if testing.Short() {
		changes = []string{"crash"}
	}
	for kind, launch := range map[string]launcher{"WithLocks": launchFunc, "Task": launchTask} {
		for _, key := range []string{"lkactor.probe", record} {
			for _, change := range changes {
				runBubble(t, fmt.Sprint(kind, "/", key, "/", change), func(t *testing.T) { test(t, launch, key, change) })
			}
		}
	}
}

func TestOnceAcrossLeaderChange(t *testing.T) {
	t.Parallel()
	forEachInterruption(t, "lkactor.once", func(t *testing.T, launch launcher, key, change string) {
		errs, ran := compete(t, launch, client.Once("v"), key, change)
		must(t, errors.Join(errs...))
		equal(t, "jobs that ran", fmt.Sprint(ran), "[0]")
	})
}

func TestLatestAcrossLeaderChange(t *testing.T) {
	t.Parallel()
	forEachInterruption(t, "lkactor.latest", func(t *testing.T, launch launcher, key, change string) {
		const newest = competitors - 1
		errs, ran := compete(t, launch, client.Latest(), key, change)
		must(t, errs[newest])
		for i, err := range errs[:newest] {
			if !errors.Is(err, client.ErrReplaced) {
				t.Errorf("job %d returned %v, want ErrReplaced", i, err)
			}
		}
		equal(t, "jobs that ran", fmt.Sprint(ran), fmt.Sprint([]int{newest}))
	})
}
