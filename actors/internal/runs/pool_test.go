package runs

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestBlockedQueriesMakeRoomAfterFiveSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate := NewPool(0, false).Check
		var begun atomic.Int64
		blocked := func() error {
			begun.Add(1)
			<-t.Context().Done()
			return nil
		}
		for range 100 {
			go gate.Do(t.Context(), blocked)
		}
		synctest.Sleep(5*time.Second - 1)
		if got := begun.Load(); got != 8 {
			t.Errorf("%d queries have begun within 5 s, want 8", got)
		}
		synctest.Sleep(time.Minute)
		if got := begun.Load(); got != 8+24 {
			t.Errorf("%d queries have begun in the end, want %d", got, 8+24)
		}
	})
}
