package actors_test

import (
	"testing"

	"github.com/leasekeeper/lkactor/actors/testutil/envtest"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
)

func TestMain(m *testing.M) {
	envtest.Clear()
	systemtest.ShrinkRegistries()
	m.Run()
}
