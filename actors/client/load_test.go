package client_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// These tests measure how jobs with several locks get along (N15), on the fake clock.

// A plannedJob arrives at a time after the start of its load.
type plannedJob struct {
	locks    []client.Claim
	at, work time.Duration
}

// runLoad runs jobs, which are in their order of arrival, with 2 ms for each request. It returns when
// each of them began its work.
func runLoad(t *testing.T, jobs []plannedJob) (starts []time.Duration, total time.Duration) {
	starts = make([]time.Duration, len(jobs))
	inBubble(t, func(t *testing.T, engine *actors.Engine, _ *client.Client) {
		c := newClient(t, func(ctx context.Context, req *pb.Request) (*pb.Response, error) {
			time.Sleep(time.Millisecond)
			defer time.Sleep(time.Millisecond)
			return engine.Transport().RoundTrip(ctx, req)
		})
		begin := time.Now()
		var running sync.WaitGroup
		for i, job := range jobs {
			time.Sleep(max(job.at-time.Since(begin), time.Microsecond))
			running.Go(func() {
				_, err := c.Run(t.Context(), client.Job{Locks: job.locks, TTL: time.Hour}, func(context.Context, *client.Group) error {
					starts[i] = time.Since(begin)
					time.Sleep(job.work)
					return nil
				})
				wantError(t, err, nil)
			})
		}
		running.Wait()
		total = time.Since(begin)
	})
	return starts, total
}

func table(n int, opts ...client.Option) client.Claim {
	return client.Lock(fmt.Sprint("tables/", n), opts...)
}

// randomJobs returns n jobs of about 1 s. Each writes one of 100 tables, reads two, and takes one of
// the pool's 16 slots.
func randomJobs(n int, pool string, gap time.Duration) (jobs []plannedJob, work time.Duration) {
	random := rand.New(rand.NewPCG(1, 2))
	for i := range n {
		tables := random.Perm(100)
		job := plannedJob{
			locks: []client.Claim{
				table(tables[0]), table(tables[1], client.Shared()), table(tables[2], client.Shared()),
				client.Lock(pool, client.Limit(16)),
			},
			at:   time.Duration(i) * gap,
			work: time.Second/2 + time.Duration(random.Int64N(int64(time.Second))),
		}
		jobs = append(jobs, job)
		work += job.work
	}
	return jobs, work
}

func TestN15_BurstKeepsThePoolBusyWhateverItsName(t *testing.T) {
	for _, pool := range sized([]string{"workers"}, []string{"db/pool", "workers"}) {
		jobs, work := randomJobs(600, pool, 0)
		_, total := runLoad(t, jobs)
		ideal := work / 16
		wantBetween(t, "time with "+pool, total, ideal, ideal*11/10)
	}
}

func TestN15_WaitingJobsOccupyNoSlot(t *testing.T) {
	// The larger number is a backlog.
	for _, waiters := range []int{30, 1200} {
		for _, limit := range sized([]uint32{1}, []uint32{0, 1}) { // of the busy lock
			pool := client.Lock("db/pool", client.Limit(3))
			var jobs []plannedJob
			for range waiters {
				work := 30 * time.Second / time.Duration(waiters)
				jobs = append(jobs, plannedJob{locks: []client.Claim{pool, table(0, client.Limit(limit))}, work: work})
			}
			const arrival = 500 * time.Millisecond
			jobs = append(jobs, plannedJob{locks: []client.Claim{pool, table(1, client.Limit(limit))}, at: arrival})
			starts, _ := runLoad(t, jobs)
			wantBetween(t, "wait for the free table", starts[waiters]-arrival, 0, 100*time.Millisecond)
		}
	}
}

func TestN15_JobsWithTheSameLocksKeepTheirOrder(t *testing.T) {
	const tables = 40
	jobs, _ := randomJobs(sized(120, 400), "pool", 0)
	for i := range jobs {
		jobs[i].locks = []client.Claim{table(i % tables), client.Lock("pool", client.Limit(16))}
	}
	starts, _ := runLoad(t, jobs)
	for i := tables; i < len(jobs); i++ {
		if starts[i] < starts[i-tables] {
			t.Errorf("job %d has overtaken job %d", i, i-tables)
		}
	}
}

func TestN15_SlowJobDelaysOnlyThoseThatNeedItsTable(t *testing.T) {
	jobs, _ := randomJobs(800, "db/pool", 125*time.Millisecond)
	jobs[0].work = 2 * time.Minute
	jobs[0].locks = []client.Claim{table(50)}
	starts, _ := runLoad(t, jobs)
	delayed := 0
	for i, job := range jobs {
		if starts[i]-job.at > 20*time.Second {
			delayed++
		}
	}
	const needTheTable = 800 * 3 / 100
	wantAtMost(t, "jobs that waited over 20 s", delayed, needTheTable*3/2)
}

func TestN15_JobWithTwoAlwaysBusyLocksDoesNotStarve(t *testing.T) {
	const work, watched = 3 * time.Second, 20
	var jobs []plannedJob
	for i := range 200 {
		at := time.Duration(max(0, i-6)) * work / 2
		jobs = append(jobs, plannedJob{locks: []client.Claim{table(i % 2)}, at: at, work: work})
	}
	jobs[watched].locks = []client.Claim{table(0), table(1)}
	starts, _ := runLoad(t, jobs)
	wantBetween(t, "wait", starts[watched]-jobs[watched].at, work, time.Minute)
}
