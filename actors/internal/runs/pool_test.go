package runs

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestBlockedQueriesMakeRoomAfterFiveSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limiter := NewPool(0, false).Check
		var started atomic.Int64
		blocked := func() error {
			started.Add(1)
			<-t.Context().Done()
			return nil
		}
		for range 100 {
			go limiter.Do(t.Context(), blocked)
		}
		synctest.Sleep(5*time.Second - 1)
		if got := started.Load(); got != 8 {
			t.Errorf("%d queries have started within 5 s, want 8", got)
		}
		synctest.Sleep(time.Minute)
		if got := started.Load(); got != 8+24 {
			t.Errorf("%d queries have started in the end, want %d", got, 8+24)
		}
	})
}
