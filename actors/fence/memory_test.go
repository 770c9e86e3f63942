package fence_test

import (
	"testing"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/fencetest"
)

func TestMemoryConforms(t *testing.T) {
	var store fence.Memory
	if err := fencetest.TestStore(t.Context(), func() fence.Store { return &store }); err != nil {
		t.Error(err)
	}
}
