package bench_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// exchangeVariable names the file from which a test reads its load, and to which it then writes the
// figures.
const exchangeVariable = "BENCH_WORKLOAD"

// runInTest passes load to the named test in another process of this program, because only a test
// can have a fake clock.
func runInTest(b *testing.B, test string, load any) (f figures) {
	path := filepath.Join(b.TempDir(), "exchange.json")
	writeJSON(b, path, load)
	cmd := exec.CommandContext(b.Context(), os.Args[0], "-test.run", "^"+test+"$")
	cmd.Env = append(os.Environ(), exchangeVariable+"="+path)
	if output, err := cmd.CombinedOutput(); err != nil {
		b.Fatalf("%v: %s", err, output)
	}
	readJSON(b, path, &f)
	return f
}

// TestWorkload runs the workload of runInTest, or else one that leaves a scheduler no choice.
func TestWorkload(t *testing.T) {
	w := workload{Jobs: 20, Tables: 1, Pool: 2, Work: time.Second}
	if path := os.Getenv(exchangeVariable); path != "" {
		readJSON(t, path, &w)
		writeJSON(t, path, w.run(t))
		return
	}
	if got, want := w.run(t), w.ideal(); got != want || got.PoolUse < 0.49 || got.PoolUse > 0.5 {
		t.Errorf("jobs on one table gave %+v, want %+v with half of the pool", got, want)
	}
}

func writeJSON(tb testing.TB, path string, value any) {
	data, err := json.Marshal(value)
	if err == nil {
		err = os.WriteFile(path, data, 0o600)
	}
	if err != nil {
		tb.Fatal(err)
	}
}

func readJSON(tb testing.TB, path string, value any) {
	data, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(data, value)
	}
	if err != nil {
		tb.Fatal(err)
	}
}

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

func TestReportHasTheRatioToTheIdeal(t *testing.T) {
	result := testing.Benchmark(func(b *testing.B) {
		figures{Total: 3 * time.Minute}.report(b, figures{Total: 2 * time.Minute})
	})
	if got := result.Extra["x-ideal"]; got != 1.5 {
		t.Errorf("x-ideal = %v, want 1.5", got)
	}
}
