package server

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestWaitingForALeaderIsCheap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := startOn(t, newPipeListener(), Config{})
		attempts := 0
		began := time.Now()
		err := h.server.retryNotLogged(t.Context(), func() error {
			attempts++
			return pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "no leader")
		})
		waited := time.Since(began)
		if err == nil || waited != leaderWait || attempts > 12 {
			t.Errorf("got %v after %v and %d attempts, want an error after %v and at most 12",
				err, waited, attempts, leaderWait)
		}
	})
}
