package recipes

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/go-co-op/gocron/v2"
	"github.com/jonboulle/clockwork"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("got error %v, want %v", got, want)
	}
}

// newClient returns a client of a new in-memory engine.
func newClient(t *testing.T) *client.Client {
	system := actor.NewActorSystem(actor.WithLoggerFactory(func(*actor.ActorSystem) *slog.Logger {
		return slog.New(slog.DiscardHandler)
	}))
	engine, err := actors.Start(system, actors.Config{})
	check(t, err)
	c := engine.Client()
	t.Cleanup(func() {
		closeErr := c.Close()
		stopErr := engine.Stop(context.Background())
		check(t, errors.Join(closeErr, stopErr))
		system.Shutdown()
	})
	return c
}

func TestDocumentShowsTheCode(t *testing.T) {
	document, err := os.ReadFile("../../guides/go-recipes.md")
	check(t, err)
	for _, name := range []string{"election.go", "gocron.go", "migrate.go"} {
		source, err := os.ReadFile(name)
		check(t, err)
		_, code, _ := strings.Cut(string(source), "\n)\n\n")
		if !strings.Contains(string(document), "```go\n"+code+"```") {
			t.Errorf("go-recipes.md differs from the code after the imports of %s", name)
		}
	}
}

func TestFollowersFindTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClient(t)
		results := make(chan error, 3)
		var leading atomic.Value
		leading.Store("")
		campaign := func(address string) (resign func()) {
			ctx, resign := context.WithCancel(t.Context())
			go func() {
				results <- Campaign(ctx, c, "leader", address, func(ctx context.Context, _ client.Token) error {
					other := leading.Swap(address)
					if other != "" {
						t.Errorf("%s and %s both lead", address, other)
					}
					<-ctx.Done()
					time.Sleep(time.Second) // shutting down
					leading.Store("")
					return nil
				})
			}()
			synctest.Wait()
			return resign
		}
		wantLeader := func(want string) {
			t.Helper()
			time.Sleep(time.Minute) // several TTLs
			if got, err := Leader(t.Context(), c, "leader"); got != want || leading.Load() != want {
				t.Fatalf("Leader = %q, %v while %q leads, want %q", got, err, leading.Load(), want)
			}
		}
		resignA := campaign("a:80")
		campaign("b:80")
		resignC := campaign("c:80")
		wantLeader("a:80")

		resignA()
		check(t, <-results)
		wantLeader("b:80")

		_, err := c.Revoke(t.Context(), "leader", 2, false)
		check(t, err)
		wantError(t, <-results, client.ErrLeaseLost)
		wantLeader("c:80")

		resignC()
		check(t, <-results)
		_, err = Leader(t.Context(), c, "leader")
		wantError(t, err, ErrNoLeader)
	})
}

// A lateClock runs behind the real one.
type lateClock struct {
	clockwork.Clock
	skew time.Duration
}

func (c lateClock) Now() time.Time { return c.Clock.Now().Add(-c.skew) }

// Three schedulers, whose clocks differ by up to 150 ms, see eight ticks of one job.
func TestLockerWithClockSkew(t *testing.T) {
	for name, test := range map[string]struct {
		minHold, work time.Duration
		runs          int64
	}{
		"no minimum hold repeats ticks": {0, 10 * time.Millisecond, 24},
		"minimum hold runs each once":   {30 * time.Second, 10 * time.Millisecond, 8},
		"long run skips the next tick":  {30 * time.Second, 70 * time.Second, 4},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				locker := Locker{Client: newClient(t), MinHold: test.minHold}
				var runs atomic.Int64
				time.Sleep(30 * time.Second) // start and stop between ticks
				for _, skew := range []time.Duration{0, 75 * time.Millisecond, 150 * time.Millisecond} {
					clock := lateClock{clockwork.NewRealClock(), skew}
					s, err := gocron.NewScheduler(gocron.WithDistributedLocker(locker), gocron.WithClock(clock))
					check(t, err)
					defer func() { check(t, s.Shutdown()) }()
					task := gocron.NewTask(func() {
						runs.Add(1)
						time.Sleep(test.work)
					})
					_, err = s.NewJob(gocron.CronJob("* * * * *", false), task, gocron.WithName("report"))
					check(t, err)
					s.Start()
				}
				time.Sleep(8 * time.Minute)
				if got := runs.Load(); got != test.runs {
					t.Errorf("the job ran %d times, want %d", got, test.runs)
				}
				for session, err := range locker.Client.Sessions(t.Context(), "") {
					t.Errorf("leaked a session: %v, %v", session, err)
				}
			})
		})
	}
}

type unreachable struct{}

func (unreachable) RoundTrip(context.Context, *client.Request) (*client.Response, error) {
	return nil, errors.New("unreachable")
}

func TestLockerSkipsTickDuringOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := client.New(unreachable{})
		defer c.Close()
		timer := time.AfterFunc(2*lockTimeout, func() { _ = c.Close() })
		defer timer.Stop()
		_, err := Locker{Client: c}.Lock(t.Context(), "report")
		wantError(t, err, context.DeadlineExceeded)
	})
}
