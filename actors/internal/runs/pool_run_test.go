package runs

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// A frozen process can block the queries of some runs, and the other runs must still start and end.
func TestBlockedRunQueriesDelayOthersByFiveSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limiter := NewPool(0, false).Run
		blocked := func() error {
			<-t.Context().Done()
			return nil
		}
		for range maxBrief {
			go limiter.Do(t.Context(), blocked)
		}
		synctest.Wait()

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		start := time.Now()
		err := limiter.Do(ctx, func() error { return nil })
		if waited := time.Since(start); err != nil || waited != 5*time.Second {
			t.Errorf("got %v after %v, want a permit after 5s", err, waited)
		}
	})
}
