package main

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/locktest"
)

func TestTasksRunOnceAfterTheirDependencies(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		began := time.Now()
		runs := make(chan string, 10)
		step := func(name string, wantStart time.Duration, after ...*errgroup.Group) *errgroup.Group {
			return start(t.Context(), env.Client, name, func(context.Context, *client.Lease) error {
				if got := time.Since(began).Truncate(time.Minute); got != wantStart {
					t.Errorf("%s began after %v, want %v", name, got, wantStart)
				}
				runs <- name
				time.Sleep(time.Minute)
				return nil
			}, after...)
		}
		top := step("top", 0)
		bottom := step("bottom", 2*time.Minute, step("left", time.Minute, top), step("right", time.Minute, top))
		if err := bottom.Wait(); err != nil || len(runs) != 4 {
			t.Errorf("got %d runs and error %v, want 4 and none", len(runs), err)
		}
	})
}

func TestRetries(t *testing.T) {
	errDisk := errors.New("disk full")
	fail := func(context.Context, *client.Client) error { return errDisk }
	stall := func(ctx context.Context, _ *client.Client) error {
		select {
		case <-ctx.Done():
		case <-time.After(11 * time.Minute):
		}
		return nil
	}
	revoke := func(ctx context.Context, c *client.Client) error {
		for session, err := range admin.New(c).Sessions(ctx, "") {
			if err != nil {
				return err
			}
			if _, err := admin.New(c).RevokeSession(context.WithoutCancel(ctx), session.Info.Id, false); err != nil {
				return err
			}
		}
		return stall(ctx, c)
	}
	for name, test := range map[string]struct {
		fault                func(context.Context, *client.Client) error
		faults, wantAttempts int
		want                 error
	}{
		"fails twice":   {fail, 2, 3, nil},
		"always fails":  {fail, 9, 3, errDisk},
		"stalls once":   {stall, 1, 2, nil},
		"always stalls": {stall, 9, 3, client.ErrLeaseLost},
		"revoked":       {revoke, 1, 1, client.ErrRevoked},
	} {
		t.Run(name, func(t *testing.T) {
			locktest.Run(t, func(t *testing.T, env *locktest.Env) {
				attempts := 0
				first := start(t.Context(), env.Client, "first", func(ctx context.Context, _ *client.Lease) error {
					attempts++
					if attempts > test.faults {
						return nil
					}
					return test.fault(ctx, env.Client)
				})
				followed := false
				second := start(t.Context(), env.Client, "second", func(context.Context, *client.Lease) error {
					followed = true
					return nil
				}, first)
				err := second.Wait()
				if !errors.Is(err, test.want) || attempts != test.wantAttempts {
					t.Errorf("got %v after %d attempts, want %v after %d", err, attempts, test.want, test.wantAttempts)
				}
				if err != nil && !strings.HasPrefix(err.Error(), "first: ") {
					t.Errorf("the error %q does not name the task", err)
				}
				if followed != (test.want == nil) {
					t.Errorf("the dependent task ran: %t", followed)
				}
			})
		})
	}
}

func TestCanceledTaskEndsWithoutAPause(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		began := time.Now()
		err := start(ctx, env.Client, "task", func(ctx context.Context, _ *client.Lease) error {
			cancel()
			<-ctx.Done()
			return ctx.Err()
		}).Wait()
		if took := time.Since(began); !errors.Is(err, context.Canceled) || took >= time.Second {
			t.Errorf("got %v after %v, want an immediate cancellation", err, took)
		}
	})
}

func TestTaskWaitsForAllDependenciesAfterOneFails(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		errDisk := errors.New("disk full")
		fail := func(context.Context, *client.Lease) error { return errDisk }
		finished := false
		slow := start(t.Context(), env.Client, "slow", func(context.Context, *client.Lease) error {
			time.Sleep(time.Minute)
			finished = true
			return nil
		})
		failing := start(t.Context(), env.Client, "failing", fail)
		err := start(t.Context(), env.Client, "last", fail, failing, slow).Wait()
		if !errors.Is(err, errDisk) || !finished {
			t.Errorf("got %v, and the slow task has finished: %t", err, finished)
		}
	})
}
