package sequencer

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/machine/machinetest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func firstToken(h *harness, lock string) int64 {
	h.call("a open_session")
	defer h.call("a close_session")
	return h.call("a acquire seq:1 lock:%q", lock).GetAcquire().GetLease().GetToken()
}

// A drop raises the floor without raising the other records, so it cannot stand in for a setting.
func TestE4_FloorAppliesAfterHigherDrops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := machinetest.NewFleet(t)
		f.Acquire("job", "quiet")
		for range 200 {
			f.Acquire("job", "busy")
			f.Close("job")
		}
		drop := &pb.Command_DropLocks{Locks: []string{"busy"}}
		f.Apply(&pb.Command{Kind: &pb.Command_DropLocks_{DropLocks: drop}})

		h := newHarness(t, Config{TokenFloor: 100}, false)
		h.restore(f.Machine)
		h.lead()
		if token := firstToken(h, "quiet"); token != 101 {
			t.Errorf("got token %d, want 101", token)
		}

		// The state remembers the setting, so a later leader does not log it again.
		h.restore(h.copyOfState())
		h.journal.drain()
		h.lead()
		proposals := h.journal.drain()
		if got := describeProposal(proposals[0]); got != "[wall_time@0s]" {
			t.Errorf("the next leader logged %s", got)
		}
	})
}

func TestE4_AutoFloorAppliesOnlyToNewState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inMemory := Config{TokenFloor: machine.AutoTokenFloor}
		if err := inMemory.checkTokenFloor(); err == nil {
			t.Error("a clock in the year 2000 was accepted")
		}
		year2030 := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
		time.Sleep(time.Until(year2030))
		var log strings.Builder
		config := Config{TokenFloor: machine.AutoTokenFloor, Logger: slog.New(slog.NewTextHandler(&log, nil))}
		h := newHarness(t, config, false)
		if want := fmt.Sprint("first_token=", time.Now().UnixMicro()+1); !strings.Contains(log.String(), want) {
			t.Errorf("the log does not have %s: %s", want, &log)
		}

		// The first leader's floor is lost with its first proposal. The next leader chooses again.
		h.restore(machine.NewLive())
		time.Sleep(time.Minute)
		want := time.Now().UnixMicro() + 1
		for range 2 {
			h.lead()
			if token := firstToken(h, "L"); token != want {
				t.Errorf("got token %d, want %d", token, want)
			}
			want++
			time.Sleep(time.Minute)
		}
	})
}
