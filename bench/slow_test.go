//go:build integration

package bench_test

import (
	"fmt"
	"testing"
	"time"
)

// These tests take seconds, which would delay the first result of "go test -bench".

func TestSlowJobDelaysFewOthers(t *testing.T) {
	for _, poolFirst := range []bool{false, true} {
		for _, limit := range []int{0, 32, 64} {
			t.Run(fmt.Sprintf("poolFirst=%t/cap=%d", poolFirst, limit), func(t *testing.T) {
				t.Parallel()
				w := workload{Slow: true, Jobs: 1500, Tables: 100, Reads: 2, Pool: 16, Cap: limit, Work: time.Second}
				w.PoolFirst = poolFirst
				got, ideal := w.run(t), w.ideal()
				t.Logf("%+v; ideal: %+v", got, ideal)
				if got.Late > 3*ideal.Late {
					t.Errorf("%d jobs were late, want at most three times the ideal of %d", got.Late, ideal.Late)
				}
			})
		}
	}
}

func TestBurstKeepsThePoolBusyWhateverItsName(t *testing.T) {
	for _, poolFirst := range []bool{false, true} {
		t.Run(fmt.Sprint("poolFirst=", poolFirst), func(t *testing.T) {
			t.Parallel()
			got := workload{Jobs: 2000, Tables: 100, Reads: 2, Pool: 16, Work: time.Second, PoolFirst: poolFirst}.run(t)
			t.Logf("%+v", got)
			if got.PoolUse < 0.5 {
				t.Errorf("the pool's use was %.2f, want at least 0.5", got.PoolUse)
			}
		})
	}
}

func TestDAGFinishes(t *testing.T) {
	for _, store := range stores {
		t.Run(store.name, func(t *testing.T) {
			t.Parallel()
			runDAG(t, store.start(t).clients[0], newDAG(100, 20, 0), new(totals))
		})
	}
}
