//go:build integration

package sequencer

import (
	"testing"
	"testing/synctest"
	"time"
)

// The leader drops idle records by itself, and the feed then forgets their timelines.
func TestE4_LeaderDropsIdleLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const kept = 10_000
		const locks = kept + 256 // the fewest that the leader drops at once
		h := newHarness(t, Config{Inline: true}, false)
		h.call("a open_session")
		for i := range locks {
			h.call("a acquire seq:%d lock:'%d'", i+1, i)
			h.call("a release lock:'%d' token:1", i)
		}
		time.Sleep(time.Millisecond)
		if stats, _ := h.Stats(); stats.Locks != kept {
			t.Errorf("got %d records, want %d", stats.Locks, kept)
		}
		for lock, want := range map[int]int{0: 0, locks - 1: 1} {
			timeline := h.call("- get_lock lock:'%d' timeline:true", lock).GetGetLock().Timeline
			if len(timeline) != want {
				t.Errorf("lock %d has %d intervals, want %d", lock, len(timeline), want)
			}
		}
	})
}
