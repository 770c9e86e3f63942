package demo

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
)

func TestIdleJobsLeaveTheFrozenJobsLockAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engine, err := actors.Start(systemtest.New(t), actors.Config{})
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
