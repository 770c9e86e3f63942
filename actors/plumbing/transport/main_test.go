package transport

import (
	"testing"

	"github.com/leasekeeper/lkactor/actors/testutil/envtest"
)

func TestMain(m *testing.M) {
	envtest.Clear()
	m.Run()
}
