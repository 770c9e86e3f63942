package job_test

import (
	"testing"

	cmap "github.com/orcaman/concurrent-map"

	"github.com/leasekeeper/lkactor/actors/testutil/envtest"
)

func TestMain(m *testing.M) {
	envtest.Clear()
	// An actor system has 1,024 registries with this many maps each. With the default of 32,
	// creating and sweeping them would take most of the tests' time.
	cmap.SHARD_COUNT = 1
	m.Run()
}
