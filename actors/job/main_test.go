package job_test

import (
	"runtime/debug"
	"testing"

	"github.com/leasekeeper/lkactor/actors/testutil/envtest"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
)

func TestMain(m *testing.M) {
	envtest.Clear()
	systemtest.ShrinkRegistries()
	debug.SetGCPercent(400) // the tests allocate heavily but retain little
	m.Run()
}
