package maintenance

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestSearchesShareHalfACore(t *testing.T) {
	for _, step := range []time.Duration{time.Millisecond, 50 * time.Millisecond} {
		for _, searches := range []int{1, 8} {
			synctest.Test(t, func(t *testing.T) {
				const work = 10 * time.Second // of all searches together
				limiter := newSearchLimiter()
				began := time.Now()
				var running sync.WaitGroup
				for range searches {
					running.Go(func() {
						for range int(work/step) / searches {
							time.Sleep(step)
							if err := pace(t.Context(), limiter, step); err != nil {
								t.Error(err)
							}
						}
					})
				}
				running.Wait()
				if took := time.Since(began); took < 2*(work-searchBurst) || took > 3*work {
					t.Errorf("%d searches in steps of %v took %v for %v of work", searches, step, took, work)
				}
			})
		}
	}
}

func TestPauseEndsWithTheSearch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Millisecond, cancel)
		began := time.Now()
		limiter := newSearchLimiter()
		if err := pace(ctx, limiter, time.Hour); err != nil {
			t.Errorf("a search pays for having waited: %v", err)
		}
		err := pace(ctx, limiter, searchBurst)
		if took := time.Since(began); !errors.Is(err, context.Canceled) || took != time.Millisecond {
			t.Errorf("got %v after %v, want a cancellation after 1ms", err, took)
		}
	})
}
