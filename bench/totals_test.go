package bench_test

import (
	"runtime"
	"time"
)

// totals adds up the runs of a DAG or a burst.
type totals struct {
	jobs    int
	aborts  int
	elapsed time.Duration

	bytes, allocs uint64 // allocated by the whole process during elapsed
}

func (t *totals) nsPerJob() float64 { return float64(t.elapsed) / float64(t.jobs) }

// report replaces the figures of package testing, which are per run, with figures per job.
func (t *totals) report(b benchmark) {
	b.ReportMetric(t.nsPerJob(), "ns/op")
	b.ReportMetric(float64(t.bytes)/float64(t.jobs), "B/op")
	b.ReportMetric(float64(t.allocs)/float64(t.jobs), "allocs/op")
	b.ReportMetric(float64(t.jobs)/t.elapsed.Seconds(), "jobs/s")
	b.ReportMetric(float64(t.aborts)/float64(t.jobs), "aborts/job")
}

// measure adds the time and the allocations of run.
func (t *totals) measure(run func()) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	start := time.Now()
	run()
	t.elapsed += time.Since(start)
	runtime.ReadMemStats(&after)
	t.bytes += after.TotalAlloc - before.TotalAlloc
	t.allocs += after.Mallocs - before.Mallocs
}
