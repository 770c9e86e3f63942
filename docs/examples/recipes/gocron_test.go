package recipes

import (
	"context"
	"errors"
	"os"
	"regexp"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"

	"github.com/leasekeeper/lkactor/actors/client"
)

// A fleet is a set of schedulers that have the same job, which is due every minute. A bubble's
// clock starts at midnight, so the first tick is at 01:00, in minutes and seconds.
type fleet struct {
	t      *testing.T
	client *client.Client

	mu     sync.Mutex
	events []string
}

func withFleet(t *testing.T, test func(*fleet)) {
	synctest.Test(t, func(t *testing.T) { test(&fleet{t: t, client: newClient(t)}) })
}

func (f *fleet) record(event string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.events = append(f.events, time.Now().UTC().Format("04:05 ")+event)
}

// start starts a scheduler that runs one job at a time.
func (f *fleet) start(name string, work func() error) gocron.Scheduler {
	s, err := gocron.NewScheduler(
		gocron.WithLocation(time.UTC),
		gocron.WithLimitConcurrentJobs(1, gocron.LimitModeWait),
	)
	check(f.t, err)
	f.t.Cleanup(func() { check(f.t, s.Shutdown()) })
	task := OncePerPeriod(f.client, "cron/report", time.Minute, func(context.Context, client.Token) error {
		f.record(name + " runs")
		return work()
	})
	onError := gocron.AfterJobRunsWithError(func(uuid.UUID, string, error) { f.record(name + " fails") })
	_, err = s.NewJob(gocron.CronJob("* * * * *", false), task, gocron.WithEventListeners(onError))
	check(f.t, err)
	s.Start()
	return s
}

// occupy gives s another job, which keeps its only slot for d. The schedule begins with seconds.
func (f *fleet) occupy(s gocron.Scheduler, schedule string, d time.Duration) {
	_, err := s.NewJob(gocron.CronJob(schedule, true), gocron.NewTask(func(ctx context.Context) {
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
	}))
	check(f.t, err)
}

// want waits for 3 min 45 s, and then checks all the events.
func (f *fleet) want(events ...string) {
	f.t.Helper()
	time.Sleep(3*time.Minute + 45*time.Second)
	f.mu.Lock()
	defer f.mu.Unlock()
	if !slices.Equal(f.events, events) {
		f.t.Errorf("got %q, want %q", f.events, events)
	}
}

func succeed() error { return nil }

func TestDelayedTickIsNotRepeated(t *testing.T) {
	withFleet(t, func(f *fleet) {
		f.start("a", succeed)
		f.occupy(f.start("b", succeed), "50 * * * * *", 50*time.Second) // delays every tick by 40 s
		f.want("01:00 a runs", "02:00 a runs", "03:00 a runs")
	})
}

func TestDelayedTickRetriesAFailure(t *testing.T) {
	withFleet(t, func(f *fleet) {
		f.start("a", func() error { return errors.New("failed") })
		f.occupy(f.start("b", succeed), "50 * * * * *", 50*time.Second)
		f.want(
			"01:00 a runs", "01:00 a fails", "01:40 b runs",
			"02:00 a runs", "02:00 a fails", "02:40 b runs",
			"03:00 a runs", "03:00 a fails", "03:40 b runs",
		)
	})
}

func TestTickDelayedBeyondItsPeriodUsesUpTheNext(t *testing.T) {
	withFleet(t, func(f *fleet) {
		f.occupy(f.start("a", succeed), "50 0 * * * *", 80*time.Second)
		f.want("02:10 a runs", "03:00 a runs")
	})
}

func TestTickIsSkippedWhileTheJobRuns(t *testing.T) {
	withFleet(t, func(f *fleet) {
		slow := func() error {
			time.Sleep(20 * time.Second)
			return nil
		}
		f.start("a", slow)
		f.occupy(f.start("b", slow), "50 * * * * *", 20*time.Second) // b's ticks come while a runs
		f.want("01:00 a runs", "02:00 a runs", "03:00 a runs")
	})
}

// A crashed run keeps its lock for one TTL, so the guide's schedule needs a later tick.
func TestDocumentedScheduleMakesUpForASkippedTick(t *testing.T) {
	document, err := os.ReadFile("../../guides/go-recipes.md")
	check(t, err)
	schedule := regexp.MustCompile(`CronJob\("(.*?)"`).FindStringSubmatch(string(document))[1]
	withFleet(t, func(f *fleet) {
		time.Sleep(time.Hour - 5*time.Second)
		s, err := gocron.NewScheduler(gocron.WithLocation(time.UTC))
		check(f.t, err)
		defer func() { check(f.t, s.Shutdown()) }()
		task := OncePerPeriod(f.client, "cron/report", time.Hour, func(context.Context, client.Token) error {
			f.record("runs")
			return nil
		})
		_, err = s.NewJob(gocron.CronJob(schedule, false), task)
		check(f.t, err)
		s.Start()

		// This holder stands for the crashed run.
		check(f.t, f.client.WithLock(f.t.Context(), "cron/report", func(context.Context, *client.Lease) error {
			time.Sleep(15 * time.Second)
			return nil
		}))
		time.Sleep(50 * time.Minute)
		f.want("05:00 runs")
	})
}

type unreachable struct{}

func (unreachable) RoundTrip(context.Context, *client.Request) (*client.Response, error) {
	return nil, errors.New("unreachable")
}

// A tick that kept waiting would block the scheduler's other jobs.
func TestTickGivesUpDuringAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fleet{t: t, client: client.New(unreachable{})}
		t.Cleanup(func() { _ = f.client.Close() })
		s := f.start("a", succeed)
		_, err := s.NewJob(gocron.CronJob("5 1 * * * *", true), gocron.NewTask(f.record, "another job runs"))
		check(t, err)
		f.want("01:10 a fails", "01:10 another job runs", "02:10 a fails", "03:10 a fails")
	})
}
