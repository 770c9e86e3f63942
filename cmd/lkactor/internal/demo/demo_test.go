package demo

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
)

func TestIdleJobsLeaveTheFrozenJobsLockAlone(t *testing.T) {
	system := cli.NewActorSystem()
	defer system.Shutdown()
	synctest.Test(t, func(t *testing.T) {
		engine, err := actors.Start(system, actors.Config{})
		if err != nil {
			t.Fatal(err)
		}
		defer engine.Stop(context.Background())
		c := engine.Client()
		defer c.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		New(c, engine.Transport(), io.Discard).Idle(ctx)
		if lock, err := admin.New(c).GetLock(t.Context(), frozenLock); err != nil || lock.LastToken != 0 {
			t.Errorf("got %v and error %v, want a lock that was never granted", lock, err)
		}
	})
}
