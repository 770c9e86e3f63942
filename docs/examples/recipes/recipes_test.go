package recipes

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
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

// newEngine starts an in-memory engine whose tokens start at 1.
func newEngine(t *testing.T) *actors.Engine {
	system := systemtest.New(t)
	engine, err := actors.Start(system, actors.Config{ForgetOnce: true, TokenFloor: actors.NoTokenFloor})
	check(t, err)
	t.Cleanup(func() { check(t, engine.Stop(context.Background())) })
	return engine
}

// newClient returns a client of a new engine.
func newClient(t *testing.T) *client.Client {
	c := newEngine(t).Client()
	t.Cleanup(func() { check(t, c.Close()) })
	return c
}

// wantNoFailedJobs checks that the service has recorded no outcome other than success.
func wantNoFailedJobs(t *testing.T, c *client.Client) {
	t.Helper()
	req := new(client.Request)
	check(t, protojson.Unmarshal([]byte(`{"listProblems": {}}`), req))
	resp, err := c.Do(t.Context(), req)
	check(t, err)
	if failed := resp.GetListProblems().GetFailedJobs(); len(failed) > 0 {
		t.Errorf("got failed jobs: %v", failed)
	}
}

func TestShutdownOfCandidatesIsNoFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClient(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var candidates sync.WaitGroup
		for range 2 {
			candidates.Go(func() {
				_ = Campaign(ctx, c, "leader", "a:80", func(ctx context.Context, _ client.Token) error {
					<-ctx.Done()
					return ctx.Err()
				})
			})
		}
		candidates.Wait()
		wantNoFailedJobs(t, c)
	})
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

		_, err := admin.New(c).Revoke(t.Context(), "leader", 2, false)
		check(t, err)
		wantError(t, <-results, client.ErrLeaseLost)
		wantLeader("c:80")

		resignC()
		check(t, <-results)
		_, err = Leader(t.Context(), c, "leader")
		wantError(t, err, ErrNoLeader)
	})
}
