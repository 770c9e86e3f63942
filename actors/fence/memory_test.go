package fence_test

import (
	"testing"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/fencetest"
)

func TestMemoryConforms(t *testing.T) {
	var store fence.Memory
	open := func() fence.Store { return &store }
	if err := fencetest.TestStore(t.Context(), open); err != nil {
		t.Error(err)
	}
}
