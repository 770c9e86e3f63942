//go:build integration

package bench_test

import (
	"flag"
	"testing"
)

// TestConsoleBenchmarks runs one iteration of each benchmark on a small server.
func TestConsoleBenchmarks(t *testing.T) {
	benchtime := flag.Lookup("test.benchtime").Value
	defer benchtime.Set(benchtime.String())
	if err := benchtime.Set("1x"); err != nil {
		t.Fatal(err)
	}
	for _, benchmark := range []func(*testing.B, int){consolePages, consoleOverhead} {
		testing.Benchmark(func(b *testing.B) {
			b.Cleanup(func() {
				if b.Failed() {
					t.Error("a benchmark failed; run with -bench Console to see why")
				}
			})
			benchmark(b, 1000)
		})
	}
}
