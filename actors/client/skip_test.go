package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// outcome runs an empty job, and returns "ran", "skipped", "replaced" or the text of an error.
func outcome(ctx context.Context, c *client.Client, claims ...client.Claim) string {
	result := "skipped"
	err := run(ctx, c, claims, func(context.Context, *client.Group) error {
		result = "ran"
		return nil
	})
	if errors.Is(err, client.ErrReplaced) && !errors.Is(err, client.ErrLocked) && result == "skipped" {
		return "replaced"
	}
	if err != nil {
		return err.Error()
	}
	return result
}

// startJob calls outcome in the background, and returns once the bubble is idle.
func startJob(ctx context.Context, c *client.Client, claims ...client.Claim) <-chan string {
	result := make(chan string, 1)
	go func() { result <- outcome(ctx, c, claims...) }()
	synctest.Wait()
	return result
}

func once(value string) client.Claim { return client.Lock("a", client.Once(value)) }

func latest(version int64) client.Claim { return client.Lock("a", client.Latest(version)) }

func readKey(t *testing.T, c *client.Client, key string) string {
	t.Helper()
	value, _, err := c.Read(t.Context(), "a", key)
	check(t, err)
	return value
}

func TestSkipOptionsRefuseMisuse(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		for _, test := range []struct {
			claims []client.Claim
			want   string
		}{
			{[]client.Claim{once("v"), client.Lock("b", client.Once("v"))}, `only one lock .* but "a" has it too`},
			{[]client.Claim{latest(0)}, "must be positive, such as a build number, got 0"},
			{[]client.Claim{latest(-1)}, "must be positive"},
			{[]client.Claim{client.Lock("a", client.Shared(), client.Latest(1))}, "this claim is shared"},
			{[]client.Claim{client.Lock("a", client.Limit(1), client.Once("v"))}, "this claim is shared"},
			{[]client.Claim{client.Lock("a", client.Latest(1), client.NoWait())}, "would refuse the newest job"},
			{[]client.Claim{latest(1), client.Lock("b", client.Shared(), client.MaxQueue(1))}, "would refuse"},
			{[]client.Claim{once("v"), once("w")}, `named twice, as exclusive with Once\("v"\)`},
			{[]client.Claim{latest(1), latest(2)}, `named twice, as exclusive with Latest\(1\)`},
			{[]client.Claim{once("")}, "1 to 64 bytes"},
			{[]client.Claim{once(strings.Repeat("é", 33))}, "1 to 64 bytes"},
			{[]client.Claim{once("a\nb")}, "without control characters"},
			{[]client.Claim{once("\xff")}, "must be UTF-8"},
		} {
			err := run(t.Context(), c, test.claims, nil)
			wantError(t, err, client.ErrInvalidArgument)
			wantMessage(t, err, test.want)
		}

		s := open(t, c, "s")
		_, err := s.Acquire(t.Context(), "a", client.Once("v"))
		wantMessage(t, err, "invalid argument: .* only to WithLock")
		g, _ := startWork(t, c)
		_, err = g.Acquire(t.Context(), "a", client.Once("v"))
		wantMessage(t, err, "invalid argument: .* only to WithLock")
		_, err = s.Acquire(t.Context(), "a", client.Latest(0))
		wantMessage(t, err, "invalid argument: .* must be positive")
	})
}

func TestOnceRepeatsOnlyFailures(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		run := func(fn func(context.Context, *client.Lease) error) error {
			return c.WithLock(t.Context(), "a", fn, client.Once("v"))
		}
		failure := errors.New("failure")
		wantEqual(t, "error", run(func(context.Context, *client.Lease) error { return failure }), failure)
		wantError(t, run(func(ctx context.Context, l *client.Lease) error {
			revoke(t, c, l, false)
			<-ctx.Done()
			return nil
		}), client.ErrLeaseLost)
		wantError(t, c.WithLock(timeout(t, time.Second), "a", func(ctx context.Context, _ *client.Lease) error {
			<-ctx.Done()
			return nil
		}, client.Once("v")), client.ErrNotRecorded)
		_, err := c.Run(t.Context(), client.Job{Locks: []client.Claim{once("v")}},
			func(ctx context.Context, g *client.Group) error { return g.Abandon(ctx) })
		wantError(t, err, client.ErrNotRecorded)
		func() {
			defer func() { _ = recover() }()
			_ = run(func(context.Context, *client.Lease) error { panic(failure) })
		}()

		wantEqual(t, "after the failures", outcome(t.Context(), c, once("v")), "ran")
		withHold := client.Lock("a", client.Once("v"), client.MinHold(time.Hour))
		wantEqual(t, "after the success", outcome(t.Context(), c, withHold), "skipped")
		wantLock(t, c, "a", "")
		wantEqual(t, "another value", outcome(t.Context(), c, once("w")), "ran")
	})
}

func TestOnceKeepsLastThousandValues(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		value := func(i int) string { return fmt.Sprintf("%064d", i) }
		var values []string
		for i := range 999 {
			values = append(values, value(i))
		}
		check(t, c.WithLock(t.Context(), "a", func(ctx context.Context, l *client.Lease) error {
			return c.Write(ctx, "a", "lkactor.once", strings.Join(values, "\n"), l.Token())
		}))
		for i, step := range []struct {
			value int
			want  string
		}{{999, "ran"}, {0, "skipped"}, {1000, "ran"}, {1, "skipped"}, {0, "ran"}} {
			wantEqual(t, fmt.Sprint("step ", i), outcome(t.Context(), c, once(value(step.value))), step.want)
		}
	})
}

func TestOnceHoldsItsLockUntilTheWorkEnds(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		claims := []client.Claim{once("v"), client.Lock("b", client.Latest(1))}
		check(t, run(t.Context(), c, claims, func(ctx context.Context, g *client.Group) error {
			wantError(t, g.Lease("a").Release(ctx), client.ErrInvalidArgument)
			wantError(t, g.Lease("a").Abandon(ctx), client.ErrInvalidArgument)
			return errors.Join(g.Lease("b").Release(ctx), ctx.Err())
		}))
		wantEqual(t, "values", readKey(t, c, "lkactor.once"), "v")
		wantLock(t, c, "a", "")
	})
}

// intercept returns a client whose requests go through fn, which may call forward.
func intercept(
	t *testing.T, engine *actors.Engine, fn func(req *pb.Request, forward func() *pb.Response) *pb.Response,
) *client.Client {
	return newClient(t, func(ctx context.Context, req *pb.Request) (*pb.Response, error) {
		resp := fn(req, func() *pb.Response {
			resp, _ := transportOf(engine).RoundTrip(ctx, req)
			return resp
		})
		if resp == nil {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		return resp, nil
	})
}

func TestStalledJobCannotRecordAfterItsSuccessor(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		err := c.WithLock(t.Context(), "a", func(_ context.Context, l *client.Lease) error {
			revoke(t, c, l, true)
			wantEqual(t, "successor", outcome(t.Context(), c, once("w")), "ran")
			return nil
		}, client.Once("v"))
		wantError(t, err, client.ErrLeaseLost, client.ErrRevoked)
		wantEqual(t, "values", readKey(t, c, "lkactor.once"), "w")
	})
}

func TestWorkDoesNotStartWithoutRoomToRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engine := startEngineOn(t, systemtest.New(t), actors.Config{Quota: actors.Quota{StoredBytes: 100}})
		c := newClient(t, transportOf(engine).RoundTrip)
		for _, option := range []client.Option{client.Latest(1), client.Once("v")} {
			err := c.WithLock(t.Context(), "a", nil, option, client.MinHold(time.Hour))
			wantError(t, err, client.ErrLimitExceeded)
			wantLock(t, c, "a", "")
		}
	})
}

// The fleet and its quota are a 500th of 1,000 hourly tasks with a server's default.
func TestHourlyTasksKeepRunningWhenTheirRecordsFillTheQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const day, tasks = 24, 2
		quota := actors.Quota{StoredBytes: access.UserQuota().StoredBytes / 500}
		c := newClient(t, transportOf(startEngineOn(t, systemtest.New(t), actors.Config{Quota: quota})).RoundTrip)
		usage := func() (percent int) {
			bytes := 0
			for lock, err := range admin.New(c).StoredLocks(t.Context(), "") {
				check(t, err)
				bytes += int(lock.StoredBytes)
			}
			return 100 * bytes / quota.StoredBytes
		}
		for hour := range sized(35, 60) * day {
			for task := range tasks {
				period := client.Once(time.Now().UTC().Format(time.RFC3339))
				claim := client.Lock(fmt.Sprint("tasks/export-", task), period)
				check(t, run(t.Context(), c, []client.Claim{claim}, noWork))
			}
			if hour == 27*day && (usage() <= 80 || usage() > 85) {
				t.Errorf("the quota is %d %% full after 27 days, want just above the alert's 80 %%", usage())
			}
			time.Sleep(time.Hour)
		}
		wantEqual(t, "over the quota", usage() > 100, true)

		err := run(t.Context(), c, claims("tasks/new", client.Once("v")), noWork)
		wantError(t, err, client.ErrLimitExceeded)
		wantMessage(t, err, "records of once and latest.*'lkactor locks --stored'.*raise quota.stored_bytes")
	})
}

func TestJobThatDoesNotRunLeavesNoMinHoldOnItsOtherLocks(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		wantEqual(t, "first job", outcome(t.Context(), c, client.Lock("a", client.Latest(2), client.Once("v"))), "ran")
		earlier := client.Lock("0", client.MinHold(time.Hour))
		wantEqual(t, "same value", outcome(t.Context(), c, earlier, once("v")), "skipped")
		wantLock(t, c, "0", "")
		wantEqual(t, "older version", outcome(t.Context(), c, earlier, latest(1)), "replaced")
		wantLock(t, c, "0", "")
	})
}

func TestReplacedErrorNamesBothVersions(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		acquire(t, open(t, c, "holder"), "a", client.Latest(5))
		err := <-startAcquire(t.Context(), open(t, c, "old"), "a", client.Latest(4))
		wantMessage(t, err, `^acquire "a": version 4 was replaced by version 5; .* "lkactor latest reset"$`)

		link, flaky := newLink(t, transportOf(engine))
		prompt := startAcquire(t.Context(), open(t, c, "prompt"), "a", client.Latest(6))
		late := startAcquire(t.Context(), open(t, flaky, "late"), "a", client.Latest(6))
		link.dropResponses.Store(true)
		<-startAcquire(timeout(t, time.Second), open(t, c, "impatient"), "a", client.Latest(7))
		link.dropResponses.Store(false)
		wantMessage(t, <-prompt, `^acquire "a": version 6 was replaced by version 7$`)
		wantMessage(t, <-late, "version 6 was replaced by a higher version, which is no longer queued")
	})
}

func TestRecordsAreRetriedFor30Seconds(t *testing.T) {
	for _, test := range []struct {
		outage time.Duration
		want   string
	}{
		{15 * time.Second, "^ran$"},
		{time.Hour, `^the work succeeded, but "v" could not be recorded, so it may be repeated`},
	} {
		inBubble(t, func(t *testing.T, engine *actors.Engine, _ *client.Client) {
			start := time.Now()
			c := intercept(t, engine, func(req *pb.Request, forward func() *pb.Response) *pb.Response {
				if req.GetMarkDone() != nil && time.Since(start) < test.outage {
					return nil
				}
				return forward()
			})
			// The end of the caller's context does not stop the record.
			got := outcome(timeout(t, time.Second), c, once("v"))
			wantMessage(t, errors.New(got), test.want)
			wantBetween(t, "duration", time.Since(start), min(test.outage, 30*time.Second), 31*time.Second)
		})
	}
}

func TestLatestReplacesOnlyWaitersWithTheOption(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		finish := make(chan struct{})
		running := inBackground(func() error {
			return c.WithLock(t.Context(), "a", func(ctx context.Context, _ *client.Lease) error {
				<-finish
				return ctx.Err()
			}, client.Latest(1))
		})
		withHold := client.Lock("a", client.Latest(2), client.MinHold(time.Hour))
		first := startJob(t.Context(), c, withHold)
		plain := startJob(t.Context(), c, client.Lock("a"))
		second := startJob(t.Context(), c, withHold)
		newest := startJob(t.Context(), c, latest(3))
		lastPlain := startJob(t.Context(), c, client.Lock("a"))
		wantEqual(t, "before the lock is free", <-first+" "+<-second, "replaced replaced")

		close(finish)
		check(t, <-running)
		var got string
		took := elapsed(func() { got = strings.Join([]string{<-plain, <-newest, <-lastPlain}, " ") })
		wantEqual(t, "outcomes", got, "ran ran ran")
		wantEqual(t, "duration", took, 0)
		wantLock(t, c, "a", "")
		wantEqual(t, "the same version", outcome(t.Context(), c, latest(3)), "ran")
		wantEqual(t, "an older version", outcome(t.Context(), c, latest(2)), "replaced")
	})
}

// distant returns a client whose requests take the given time to arrive.
func distant(t *testing.T, engine *actors.Engine, delay time.Duration) *client.Client {
	return intercept(t, engine, func(_ *pb.Request, forward func() *pb.Response) *pb.Response {
		time.Sleep(delay)
		return forward()
	})
}

func TestLatestMakesProgressWhileJobsKeepArriving(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		holder := acquire(t, open(t, c, "holder"), "a")
		far := distant(t, engine, 50*time.Millisecond)
		var jobs []<-chan string
		for second := range 60 {
			if second == 15 {
				check(t, holder.Release(t.Context()))
			}
			jobs = append(jobs, startJob(t.Context(), far, latest(int64(second+1))))
			time.Sleep(time.Second)
		}
		var outcomes []string
		for _, job := range jobs {
			outcomes = append(outcomes, <-job)
		}
		if first := slices.Index(outcomes, "ran"); first != 14 || outcomes[59] != "ran" {
			t.Errorf("the outcomes are %q", outcomes)
		}
	})
}

func TestExpiryAfterTheWorkIsNoLoss(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, _ *client.Client) {
		link, c := newLink(t, transportOf(engine))
		check(t, c.WithLock(t.Context(), "a", func(context.Context, *client.Lease) error {
			link.dropRequests.Store(true)
			time.AfterFunc(defaultTTL+time.Second, func() { link.dropRequests.Store(false) })
			return nil
		}, client.Once("v")))
		wantEqual(t, "values", readKey(t, c, "lkactor.once"), "v")
	})
}

// During an outage, the service keeps a lease beyond the deadline that its client has computed.
func TestLockIsHeldUntilTheValueIsRecorded(t *testing.T) {
	for name, whenLost := range map[string]func(*client.Group){
		"timer":   func(*client.Group) {},
		"release": func(g *client.Group) { _ = g.Lease("a").Release(context.Background()) },
		"abandon": func(g *client.Group) { _ = g.Abandon(context.Background()) },
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, engine *actors.Engine, direct *client.Client) {
				end := time.Now().Add(defaultTTL + 5*time.Second)
				c := intercept(t, engine, func(req *pb.Request, forward func() *pb.Response) *pb.Response {
					inOutage := time.Now().Before(end)
					if inOutage && req.GetMarkDone() != nil {
						return nil
					}
					resp := forward()
					if inOutage && req.GetKeepAlive() != nil {
						return nil
					}
					return resp
				})
				g, finish := startWork(t, c, once("v"))
				context.AfterFunc(g.Context(), func() { whenLost(g) })
				successor := startJob(t.Context(), direct, once("v"))
				check(t, finish())
				wantEqual(t, "successor", <-successor, "skipped")
				wantLock(t, direct, "a", "")
			})
		})
	}
}

func TestJobThatHasLostALeaseRecordsNothing(t *testing.T) {
	revoked := func(lock string, force bool) func(*testing.T, *client.Client, *client.Group) {
		return func(t *testing.T, c *client.Client, g *client.Group) {
			revoke(t, c, g.Lease(lock), force)
			<-g.Context().Done()
		}
	}
	for name, lose := range map[string]func(*testing.T, *client.Client, *client.Group){
		"revoked":               revoked("a", false),
		"revoked by force":      revoked("a", true),
		"another lease revoked": revoked("b", false),
		"another lease expired": func(_ *testing.T, _ *client.Client, g *client.Group) { g.Lease("b").Expire() },
		"timer is late":         func(_ *testing.T, _ *client.Client, g *client.Group) { g.Session().Stall(defaultTTL) },
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
				g, finish := startWork(t, c, once("v"), client.Lock("b"))
				lose(t, c, g)
				err := finish()
				wantError(t, err, client.ErrLeaseLost)
				wantOtherError(t, err, client.ErrNotRecorded)
				wantEqual(t, "successor", outcome(t.Context(), c, once("v")), "ran")
			})
		})
	}
}

func TestWorkThatIgnoresAnExpiryDoesNotKeepTheLockOfOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		g, finish := startWork(t, c, once("v"))
		g.Lease("a").Expire()
		wantEqual(t, "successor", outcome(timeout(t, time.Minute), c, once("v")), "ran")
		wantError(t, finish(), client.ErrLeaseLost)
	})
}

func TestSkippedJobReplacesNone(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		wantEqual(t, "first job", outcome(t.Context(), c, once("v")), "ran")
		holder := acquire(t, open(t, c, "holder"), "a")
		older := startJob(t.Context(), c, latest(1))
		newer := startJob(t.Context(), c, client.Lock("a", client.Latest(2), client.Once("v")))
		check(t, holder.Release(t.Context()))
		wantEqual(t, "outcomes", <-older+" "+<-newer, "ran skipped")
	})
}

func TestLatestKeepsItsVersionInNewSession(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		holder := acquire(t, open(t, c, "holder"), "a")
		link, flaky := newLink(t, transportOf(engine))
		older := startJob(t.Context(), flaky, latest(1))
		link.dropRequests.Store(true)
		time.Sleep(2 * defaultTTL)
		newer := startJob(t.Context(), c, latest(2))
		link.dropRequests.Store(false)
		time.Sleep(defaultTTL)
		check(t, holder.Release(t.Context()))
		wantEqual(t, "outcomes", <-older+" "+<-newer, "replaced ran")
	})
}

// A newer job dies at each of its requests in turn, before or after that arrives. The older job
// must run unless the newer request has arrived, and a retry must run unless the work has
// succeeded.
func TestJobDiesAtEveryStep(t *testing.T) {
	for _, arrives := range []bool{false, true} {
		died := true
		step := int32(0)
		for died {
			step++
			inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
				died = dieAtStep(t, engine, c, step, arrives)
			})
		}
		if step < 5 {
			t.Errorf("the job had only %d steps", step)
		}
	}
}

// dieAtStep reports whether the job got as far as the step.
func dieAtStep(t *testing.T, engine *actors.Engine, c *client.Client, step int32, arrives bool) bool {
	holder := acquire(t, open(t, c, "holder"), "a")
	older := startJob(t.Context(), c, latest(1))

	var requests atomic.Int32
	victim := intercept(t, engine, func(_ *pb.Request, forward func() *pb.Response) *pb.Response {
		n := requests.Add(1)
		if n < step {
			return forward()
		}
		if n == step && arrives {
			forward()
		}
		return nil
	})
	started := false
	result := inBackground(func() error {
		return victim.WithLock(timeout(t, time.Hour), "a", func(context.Context, *client.Lease) error {
			started = true
			synctest.Wait()
			return nil
		}, client.Latest(2), client.Once("v"))
	})
	check(t, holder.Release(t.Context()))
	err := <-result

	got := <-older
	const acquireStep = 2
	want := "ran"
	if step > acquireStep || step == acquireStep && arrives {
		want = "replaced"
	}
	wantEqual(t, fmt.Sprint("the older job at step ", step), got, want)
	retry := outcome(t.Context(), c, once("v"))
	mayRun := retry == "ran" && err != nil
	if !mayRun && (retry != "skipped" || !started) {
		t.Errorf("step %d: the retry's outcome is %q after %v, and the job started: %v", step, retry, err, started)
	}
	return requests.Load() >= step
}
