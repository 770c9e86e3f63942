//go:build integration

package sqlstores

import (
	"io"
	"testing"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/fencetest"
	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
)

// openStore returns a store with its own connections, as another process would have.
func (h *harness) openStore() fence.Store {
	db := h.connect(h.location).db
	return struct {
		sqlfence.Store
		io.Closer
	}{sqlfence.NewStore(db, h.dialect, h.options...), db}
}

func TestConformance(t *testing.T) {
	forEachLevel(t, allBackends, func(h *harness) { h.check(fencetest.TestStore(h.ctx, h.openStore)) })
}

// The connection breaks before and after each request of a write.
func TestP2_BrokenConnectionAtEveryStep(t *testing.T) {
	forEachLevel(t, serverBackends, func(h *harness) {
		h.check(fencetest.TestCrashes(h.ctx, h.openStore, func(step int) fence.Store {
			// Each request has two steps: first it is lost, and then its response is.
			intactRequests := step / 2
			requests := 0
			f := dropRequest
			if step%2 == 1 {
				f = dropResponse
			}
			p := h.startProxy(f, func([]byte) bool {
				requests++
				return requests > intactRequests
			})
			return h.connect(p.addr()).openStore()
		}))
	})
}
