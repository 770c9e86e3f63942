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
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// outcome runs an empty job, and returns "ran", "skipped", "replaced" or the text of an error.
func outcome(ctx context.Context, c *client.Client, claims ...client.Claim) string {
	result := "skipped"
	err := c.WithLocks(ctx, claims, func(context.Context, *client.Group) error {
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

var latest = client.Lock("a", client.Latest())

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
			{[]client.Claim{latest, client.Lock("b")}, `exactly one exclusive lock, but the job has \["a" "b"\]`},
			{[]client.Claim{client.Lock("a", client.Limit(1), client.Once("v"))}, "this claim is shared"},
			{[]client.Claim{client.Lock("a", client.Latest(), client.NoWait())}, "would refuse the newest job"},
			{[]client.Claim{latest, client.Lock("b", client.Shared(), client.MaxQueue(1))}, "would refuse"},
			{[]client.Claim{once("v"), once("w")}, `named twice, as exclusive with Once\("v"\)`},
			{[]client.Claim{latest, client.Lock("a")}, `named twice, as exclusive with Latest\(\)`},
			{[]client.Claim{once("")}, "1 to 64 bytes"},
			{[]client.Claim{once(strings.Repeat("é", 33))}, "1 to 64 bytes"},
			{[]client.Claim{once("a\nb")}, "1 to 64 bytes"},
			{[]client.Claim{once("\xff")}, "1 to 64 bytes"},
		} {
			err := c.WithLocks(t.Context(), test.claims, nil)
			wantError(t, err, client.ErrInvalidArgument)
			wantMessage(t, err, test.want)
		}

		s := open(t, c, "s")
		_, err := s.Acquire(t.Context(), "a", client.Latest())
		wantMessage(t, err, "invalid argument: .* only to WithLock")
		acquire(t, open(t, c, "blocker"), "0")
		_, err = s.AcquireAll(timeout(t, time.Hour), client.Lock("0"), once("v"))
		wantMessage(t, err, "invalid argument: .* only to WithLock")
		_, err = c.NewSession(t.Context(), "s", client.Metadata(map[string]string{"lkactor.rank": "1"}))
		wantMessage(t, err, "invalid argument: .* reserved")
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
		func() {
			defer func() { _ = recover() }()
			_ = run(func(context.Context, *client.Lease) error { panic(failure) })
		}()

		wantEqual(t, "after the failures", outcome(t.Context(), c, once("v")), "ran")
		withHold := client.Lock("a", client.Once("v"), client.MinHold(time.Hour))
		wantEqual(t, "after the success", outcome(t.Context(), c, withHold), "skipped")
		wantLock(t, c, "a", "")
		wantEqual(t, "another value", outcome(t.Context(), c, once("w")), "ran")
		wantEqual(t, "probe", readKey(t, c, "lkactor.probe"), "")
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
		claims := []client.Claim{once("v"), client.Lock("b", client.Shared())}
		check(t, c.WithLocks(t.Context(), claims, func(ctx context.Context, g *client.Group) error {
			wantError(t, g.Lease("a").Release(ctx), client.ErrInvalidArgument)
			wantError(t, g.Abandon(ctx), client.ErrInvalidArgument)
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

// Otherwise the successor's list, which lacks that value, would overwrite a record that was
// reported as written.
func TestStalledJobCannotRecordAfterSuccessorHasRead(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		resume := make(chan struct{})
		stalled := inBackground(func() error {
			return c.WithLock(t.Context(), "a", func(_ context.Context, l *client.Lease) error {
				revoke(t, c, l, true)
				<-resume
				return nil
			}, client.Once("v"))
		})
		successor := intercept(t, engine, func(req *pb.Request, forward func() *pb.Response) *pb.Response {
			resp := forward()
			if req.GetRead() != nil {
				close(resume)
				wantError(t, <-stalled, client.ErrNotRecorded, client.ErrStaleToken, client.ErrLeaseLost)
			}
			return resp
		})
		wantEqual(t, "successor", outcome(t.Context(), successor, once("w")), "ran")
	})
}

func TestJobThatIsOvertakenBeforeItsWorkDoesNotStart(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		overtaken := intercept(t, engine, func(req *pb.Request, forward func() *pb.Response) *pb.Response {
			if req.GetRead() != nil {
				_, err := c.Revoke(t.Context(), "a", 1, true)
				check(t, err)
				wantEqual(t, "successor", outcome(t.Context(), c, once("w")), "ran")
			}
			return forward()
		})
		err := overtaken.WithLock(t.Context(), "a", nil, client.Once("v"))
		wantError(t, err, client.ErrLeaseLost, client.ErrRevoked)
	})
}

func TestWorkDoesNotStartWithoutRightToRecord(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		denied := intercept(t, engine, func(req *pb.Request, forward func() *pb.Response) *pb.Response {
			if req.GetWrite() != nil {
				return (&pb.Error{Reason: pb.Reason_REASON_PERMISSION_DENIED}).Response()
			}
			return forward()
		})
		for _, option := range []client.Option{client.Latest(), client.Once("v")} {
			err := denied.WithLock(t.Context(), "a", nil, option, client.MinHold(time.Hour))
			wantError(t, err, client.ErrPermissionDenied)
			wantLock(t, c, "a", "")
		}
	})
}

func TestRecordsAreRetriedFor30Seconds(t *testing.T) {
	for _, test := range []struct {
		option client.Option
		outage time.Duration
		want   string
	}{
		{client.Once("v"), 15 * time.Second, "^ran$"},
		{client.Latest(), 15 * time.Second, "^ran$"},
		{client.Once("v"), time.Hour, `^the work succeeded, but "v" could not be recorded, so it may be repeated`},
		{client.Latest(), time.Hour, "^the work has run, but its start could not be recorded"},
	} {
		inBubble(t, func(t *testing.T, engine *actors.Engine, _ *client.Client) {
			start := time.Now()
			c := intercept(t, engine, func(req *pb.Request, forward func() *pb.Response) *pb.Response {
				isRecord := req.GetWrite() != nil && req.GetWrite().Key != "lkactor.probe"
				if isRecord && time.Since(start) < test.outage {
					return nil
				}
				return forward()
			})
			// The end of the caller's context does not stop the record.
			got := outcome(timeout(t, time.Second), c, client.Lock("a", test.option))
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
			}, client.Latest())
		})
		withHold := client.Lock("a", client.Latest(), client.MinHold(time.Hour))
		first := startJob(t.Context(), c, withHold)
		plain := startJob(t.Context(), c, client.Lock("a"))
		second := startJob(t.Context(), c, withHold)
		newest := startJob(t.Context(), c, latest)
		lastPlain := startJob(t.Context(), c, client.Lock("a"))

		close(finish)
		check(t, <-running)
		var got string
		took := elapsed(func() { got = strings.Join([]string{<-first, <-plain, <-second, <-newest, <-lastPlain}, " ") })
		wantEqual(t, "outcomes", got, "replaced ran replaced ran ran")
		wantEqual(t, "duration", took, 0)
		wantLock(t, c, "a", "")
		wantEqual(t, "a later job", outcome(t.Context(), c, latest), "ran")
	})
}

func TestLatestGivesWayToJobThatWaitsForEarlierLock(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		holder := acquire(t, open(t, c, "holder"), "a")
		pool := client.Lock("0-pool", client.Limit(1))
		older := startJob(t.Context(), c, pool, latest)
		newer := startJob(t.Context(), c, pool, latest)
		check(t, holder.Release(t.Context()))
		wantEqual(t, "outcomes", <-older+" "+<-newer, "replaced ran")
	})
}

// distant returns a client whose requests take the given time to arrive.
func distant(t *testing.T, engine *actors.Engine, delay time.Duration) *client.Client {
	return intercept(t, engine, func(_ *pb.Request, forward func() *pb.Response) *pb.Response {
		time.Sleep(delay)
		return forward()
	})
}

func TestLatestGivesWayToJobThatIsBetweenItsLocks(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		holder := acquire(t, open(t, c, "holder"), "a")
		pool := client.Lock("0-pool", client.Limit(2))
		const delay = time.Second
		older := startJob(t.Context(), c, pool, latest)
		newer := startJob(t.Context(), distant(t, engine, delay), pool, latest)
		eventually(t, "the newer job to get a slot", func() bool {
			lock, _ := c.GetLock(t.Context(), "0-pool")
			return lock.GetHolderCount() == 2
		})
		check(t, holder.Release(t.Context()))
		wantEqual(t, "outcomes", <-older+" "+<-newer, "replaced ran")
		time.Sleep(time.Minute) // for requests that are under way
	})
}

// A pass through the queue takes longer than the time between two arrivals.
func TestLatestMakesProgressWhileJobsKeepArriving(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		holder := acquire(t, open(t, c, "holder"), "a")
		far := distant(t, engine, 50*time.Millisecond)
		var jobs []<-chan string
		for second := range 60 {
			if second == 15 {
				check(t, holder.Release(t.Context()))
			}
			jobs = append(jobs, startJob(t.Context(), far, latest))
			time.Sleep(time.Second)
		}
		var outcomes []string
		for _, job := range jobs {
			outcomes = append(outcomes, <-job)
		}
		if first := slices.Index(outcomes, "ran"); first < 14 || first > 35 || outcomes[59] != "ran" {
			t.Errorf("the outcomes are %q", outcomes)
		}
	})
}

func TestJobThatStandsByEndsLikeWaiter(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		blocker := acquire(t, open(t, c, "blocker"), "1-other")
		pool := client.Lock("0-pool", client.Limit(4))
		holder := acquire(t, open(t, c, "holder"), "a")
		impatient := inBackground(func() error {
			return c.WithLocks(timeout(t, time.Minute), []client.Claim{pool, latest}, nil)
		})
		_, closing := newLink(t, transportOf(engine))
		closed := inBackground(func() error { return closing.WithLocks(t.Context(), []client.Claim{pool, latest}, nil) })
		patient := startJob(t.Context(), c, pool, latest)
		newest := startJob(timeout(t, time.Hour), c, pool, client.Lock("1-other", client.Shared()), latest)
		check(t, holder.Release(t.Context()))

		wantError(t, <-impatient, context.DeadlineExceeded, client.ErrLocked)
		wantLock(t, c, "a", "")
		check(t, closing.Close())
		err := <-closed
		wantError(t, err, client.ErrClosed)
		wantOtherError(t, err, client.ErrLocked)
		wantMessage(t, errors.New(<-newest), "deadline exceeded")
		wantEqual(t, "the last live job", <-patient, "ran")
		check(t, blocker.Release(t.Context()))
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

func TestSkippedJobReplacesNone(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		wantEqual(t, "first job", outcome(t.Context(), c, once("v")), "ran")
		holder := acquire(t, open(t, c, "holder"), "a")
		older := startJob(t.Context(), c, latest)
		newer := startJob(t.Context(), c, client.Lock("a", client.Latest(), client.Once("v")))
		check(t, holder.Release(t.Context()))
		wantEqual(t, "outcomes", <-older+" "+<-newer, "ran skipped")
	})
}

func TestLatestKeepsItsRankInNewSession(t *testing.T) {
	inBubble(t, func(t *testing.T, engine *actors.Engine, c *client.Client) {
		holder := acquire(t, open(t, c, "holder"), "a")
		link, flaky := newLink(t, transportOf(engine))
		older := startJob(t.Context(), flaky, latest)
		newer := startJob(t.Context(), c, latest)
		link.dropRequests.Store(true)
		time.Sleep(2 * defaultTTL)
		link.dropRequests.Store(false)
		time.Sleep(defaultTTL)
		check(t, holder.Release(t.Context()))
		wantEqual(t, "outcomes", <-older+" "+<-newer, "replaced ran")
	})
}

func TestLatestIgnoresRecordThatIsNotFromJob(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		for record, want := range map[string]string{
			"garbage":                   "ran",
			`{"age": "999", "new": 1}`:  "replaced",
			`{"age": "999", "name": 7}`: "ran",
			`{"age": "999", "metadata": {"lkactor.rank": "1"}}`: "ran",
		} {
			check(t, c.WithLock(t.Context(), "a", func(ctx context.Context, l *client.Lease) error {
				return c.Write(ctx, "a", "lkactor.latest", record, l.Token())
			}))
			wantEqual(t, record, outcome(t.Context(), c, latest), want)
		}
	})
}

// A newer job dies at each of its requests in turn, before or after that arrives. The older job
// must then run, unless the newer one has started, and so must a retry unless that has succeeded.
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
		if step < 12 {
			t.Errorf("the job had only %d steps", step)
		}
	}
}

// dieAtStep reports whether the job got as far as the step.
func dieAtStep(t *testing.T, engine *actors.Engine, c *client.Client, step int32, arrives bool) bool {
	holder := acquire(t, open(t, c, "holder"), "a")
	older := startJob(t.Context(), c, latest)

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
		}, client.Latest(), client.Once("v"))
	})
	check(t, holder.Release(t.Context()))
	err := <-result

	got := <-older
	if got != "ran" && (got != "replaced" || !started) {
		t.Errorf("step %d: the older job's outcome is %q, and the newer one started: %v", step, got, started)
	}
	retry := outcome(t.Context(), c, once("v"))
	mayRun := retry == "ran" && err != nil
	if !mayRun && (retry != "skipped" || !started) {
		t.Errorf("step %d: the retry's outcome is %q after %v, and the job started: %v", step, retry, err, started)
	}
	return requests.Load() >= step
}
