package conformance

import (
	"flag"
	"runtime/debug"
	"testing"

	"github.com/leasekeeper/lkactor/actors/internal/model/randomlog"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
)

var (
	scale     = flag.Uint64("scale", 1, "multiplier for the number of random logs")
	firstSeed = flag.Uint64("seed", 0, "seed of the first random log")
)

// fullSize reports whether to run all random logs instead of a sample. The integration tag sets it.
var fullSize bool

func TestMain(m *testing.M) {
	systemtest.ShrinkRegistries()
	debug.SetGCPercent(800) // the model allocates heavily but retains little
	m.Run()
}

// seeds returns n consecutive seeds in an integration test, and otherwise a small sample. The
// flags adjust both.
func seeds(n uint64) (list []uint64) {
	if !fullSize || testing.Short() {
		n = max(1, n/25)
	}
	for i := range n * *scale {
		list = append(list, *firstSeed+i)
	}
	return list
}

// checkAndShrink returns a nil error if log passes check. Otherwise it returns a minimal failing
// log and its error.
func checkAndShrink[T any](log []T, check func([]T) error) ([]T, error) {
	err := check(log)
	if err == nil {
		return nil, nil
	}
	small := randomlog.Shrink(log, func(log []T) bool { return check(log) != nil })
	if err := check(small); err != nil {
		return small, err
	}
	return log, err // the failure is not deterministic
}
