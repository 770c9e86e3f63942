package fence_test

import (
	"testing"

	"github.com/leasekeeper/lkactor/lockactor/fence"
	"github.com/leasekeeper/lkactor/lockactor/fence/fencetest"
)

func TestMemoryConforms(t *testing.T) {
	var store fence.Memory
	if err := fencetest.TestStore(t.Context(), func() fence.Store { return &store }); err != nil {
		t.Error(err)
	}
}
