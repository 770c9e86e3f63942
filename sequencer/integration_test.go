//go:build integration

package sequencer

import (
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func init() { largeSize = 10_000 }

func TestA6_TimelinesAreBoundedTogether(t *testing.T) {
	const locks = 2 * maxAllTimelinesBytes / intervalBytes
	f := newFleet(t)
	for i := range locks {
		f.acquire("job", fmt.Sprint(i), "busy")
		f.close("job")
	}
	kept := 0
	for l := range f.locks.all {
		if l.timeline != nil {
			kept += l.timeline.len
		}
	}
	if kept > locks/2 || f.timeline("0") != nil || len(f.timeline("busy")) != maxTimelineIntervals {
		t.Errorf("kept %d intervals, of which %d for the first lock and %d for the busy one",
			kept, len(f.timeline("0")), len(f.timeline("busy")))
	}
}

// Quotas count only the current state, so a lock or session must release memory when it shrinks.
func TestMemoryFollowsLiveState(t *testing.T) {
	const peak, rounds = 500, 40
	m, seq := NewMachine(), 0
	apply := func(format string, args ...any) {
		cmd := new(pb.Command)
		if err := prototext.Unmarshal(fmt.Appendf(nil, format, args...), cmd); err != nil {
			t.Fatal(err)
		}
		if err := m.Apply(cmd).GetError(); err != nil {
			t.Fatal(err)
		}
	}
	const acquire = "request:{acquire:{session_id:'%d' seq:%d lock:'%d' mode:MODE_SHARED}}"
	for i := range peak {
		apply("new_session_id:'%d' request:{open_session:{name:'job'}}", i)
	}
	heapAfter := func(rounds int) int {
		for range rounds {
			seq++
			for i := range peak {
				apply(acquire, i, seq, seq)
				apply("request:{write:{lock:'%d' key:'%d' value:'v' token:1}}", seq, i)
			}
			for i := range peak - 1 { // the last holder and value remain
				apply("request:{cancel_acquire:{session_id:'%d' seq:%d}}", i, seq)
				apply("request:{delete:{lock:'%d' key:'%d' token:1}}", seq, i)
			}
		}
		m.live.events = eventLog{} // the event log and the timelines have their own limits
		for l := range m.locks.all {
			m.live.timelines.drop(l)
		}
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int(stats.HeapAlloc)
	}
	before := heapAfter(1)
	if perLock := (heapAfter(rounds) - before) / rounds; perLock > 4<<10 {
		t.Errorf("each lock with one holder and one value keeps %d bytes", perLock)
	}
	runtime.KeepAlive(m)
}

func TestE4_LeastRecentlyUsedIdleLocksAreDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, Config{Inline: true}, false)
		h.call("a open_session")
		seq := 0
		use := func(lock string) int64 {
			seq++
			token := h.call("a acquire seq:%d lock:%q", seq, lock).GetAcquire().GetLease().GetToken()
			h.call("a release lock:%q token:%d", lock, token)
			return token
		}
		h.call("- write lock:'stored' key:'k' value:'v' token:%d", use("stored"))
		use("recent")
		for range 5 {
			use("old")
		}
		for i := range keptIdleLocks + minDrop - 2 {
			if use(fmt.Sprint(i)); i == minDrop {
				use("recent")
			}
		}
		time.Sleep(time.Millisecond)
		if stats, _ := h.Stats(); stats.Locks != keptIdleLocks+1 {
			t.Errorf("got %d records, want %d idle ones and one with a value", stats.Locks, keptIdleLocks)
		}
		for lock, want := range map[string]int64{"stored": 2, "recent": 3, "old": 6, "0": 6, "new": 6} {
			if got := use(lock); got != want {
				t.Errorf("lock %q: got token %d, want %d", lock, got, want)
			}
		}
	})
}
