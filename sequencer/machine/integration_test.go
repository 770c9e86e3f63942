//go:build integration

package machine

import (
	"fmt"
	"runtime"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func init() { LargeSize = 10_000 }

// Quotas count only the current state, so a lock or session must release memory when it shrinks.
func TestMemoryFollowsLiveState(t *testing.T) {
	const peak = 500
	const rounds = 40
	m := NewLive()
	seq := 0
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
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int(stats.HeapAlloc)
	}
	before := heapAfter(1)
	after := heapAfter(rounds)
	if perLock := (after - before) / rounds; perLock > 4<<10 {
		t.Errorf("each lock with one holder and one value keeps %d bytes", perLock)
	}
	runtime.KeepAlive(m)
}
