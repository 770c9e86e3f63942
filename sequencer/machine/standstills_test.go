package machine_test

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/machine/machinetest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestA6_SnapshotKeepsTheLatestStandstills(t *testing.T) {
	second := func(n int) lease.Instant { return lease.Instant(time.Duration(n) * time.Second) }
	m := machine.NewLive()
	// The machine runs for a second, and then stands still for the rest of the minute.
	start := time.Date(2026, 3, 1, 3, 0, 0, 0, time.UTC)
	for i := range 1003 {
		wall := timestamppb.New(start.Add(time.Duration(i) * time.Minute))
		tick := &pb.Command_Tick{WallTime: wall, NewLeader: true}
		m.Apply(&pb.Command{Time: int64(second(i)), Kind: &pb.Command_Tick_{Tick: tick}})
	}
	records := machinetest.ReadSnapshot(t, m.Snapshot())
	restored, err := machinetest.Restore(records)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range []machine.Standstills{m.Standstills(), restored.Standstills()} {
		if got := s.KnownFrom(); got != second(2) {
			t.Errorf("the standstills are known from %v, want %v", got, second(2))
		}
		for _, from := range []int{2, 3, 500, 1002} {
			want := time.Duration(1002-from) * time.Minute
			if got := s.Between(second(from), second(1002)); got != want {
				t.Errorf("%v have passed since second %d, want %v", got, from, want)
			}
		}
	}

	list := records[0].GetEngine().Standstills.List
	list[0], list[1] = list[1], list[0]
	if _, err := machinetest.Restore(records); err == nil {
		t.Error("a snapshot with standstills out of order was restored")
	}
}
