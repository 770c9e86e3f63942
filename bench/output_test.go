package bench_test

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// Tests in this package must not call testing.Benchmark. Package testing prints the goos, goarch,
// pkg and cpu lines once per process, and such a call discards them. Without those lines, benchstat
// does not compare the output with that of other runs. Use a fakeBenchmark or runBenchmarks instead.

// A benchmark is a *testing.B or a *fakeBenchmark.
type benchmark interface {
	testing.TB
	Loop() bool
	ReportMetric(value float64, unit string)
}

// A fakeBenchmark runs a fixed number of iterations, and records the metrics.
type fakeBenchmark struct {
	testing.TB
	remaining int
	metrics   map[string]float64 // by unit
}

func newFakeBenchmark(t *testing.T, iterations int) *fakeBenchmark {
	return &fakeBenchmark{TB: t, remaining: iterations, metrics: map[string]float64{}}
}

func (b *fakeBenchmark) Loop() bool {
	b.remaining--
	return b.remaining >= 0
}

func (b *fakeBenchmark) ReportMetric(value float64, unit string) { b.metrics[unit] = value }

// runBenchmarks runs one iteration of the matching benchmarks in another process of this program,
// and returns the output.
func runBenchmarks(t *testing.T, pattern string, flags ...string) string {
	args := append([]string{"-test.run=^$", "-test.bench=" + pattern, "-test.benchtime=1x"}, flags...)
	output, err := exec.CommandContext(t.Context(), os.Args[0], args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	return string(output)
}

// The cpu line is not checked, because some platforms have none.
func TestLabelsArePrintedAfterTests(t *testing.T) {
	output := runBenchmarks(t, "Baseline", "-test.run=Report")
	for _, label := range []string{"goos: ", "goarch: ", "pkg: "} {
		if !strings.Contains(output, label) {
			t.Errorf("the output lacks %q:\n%s", label, output)
		}
	}
}
