// Package rounds provides timing helpers for the benchmarks.
package rounds

import (
	"fmt"
	"slices"
	"time"

	"github.com/leasekeeper/lkactor/bench/internal/level"
	"github.com/leasekeeper/lkactor/bench/workloads"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// Break makes the deadlock and closes it that many times. It gives how many nanoseconds
// the closing acquires took, sorted. It fails if not as many clients are aborted as
// should be.
func Break(s level.Service, d workloads.Deadlock, times int) ([]int64, error) {
	results := make([]lease.Result, max(len(d.Setup), len(d.Clear)))
	took := make([]int64, times)
	for i := range took {
		s.Run(d.Setup, results[:len(d.Setup)])
		start := time.Now()
		result := s.Do(&d.Closing)
		took[i] = time.Since(start).Nanoseconds()
		if n := len(result.Victims()); n != d.Victims {
			return nil, fmt.Errorf("%d victims, want %d", n, d.Victims)
		}
		s.Run(d.Clear, results[:len(d.Clear)])
	}
	slices.Sort(took)
	return took, nil
}

// Quantile gives the value below which that share of the sorted values lies,
// between two of them where it lies between; zero where there are none.
func Quantile[T int64 | float64](sorted []T, share float64) float64 {
	if len(sorted) == 0 {
		return 0
	}
	at := share * float64(len(sorted)-1)
	below := int(at)
	above := min(below+1, len(sorted)-1)
	part := at - float64(below)
	return float64(sorted[below])*(1-part) + float64(sorted[above])*part
}
