package query

import (
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/machine/machinetest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestA6_AgeIsABoundIfTheSnapshotLacksStandstills(t *testing.T) {
	f := machinetest.NewFleet(t)
	f.Acquire("holder", "L")
	f.Acquire("waiter", "L")
	later := int64(f.Now()) + int64(time.Second)
	f.Apply(&pb.Command{Time: later, Kind: &pb.Command_Tick_{Tick: new(pb.Command_Tick)}})

	for _, lacksStandstills := range []bool{false, true} {
		records := machinetest.ReadSnapshot(t, f.Snapshot())
		if lacksStandstills {
			records[0].GetEngine().Standstills = nil
		}
		m, err := machinetest.Restore(records)
		if err != nil {
			t.Fatal(err)
		}
		req := &pb.Request{Op: &pb.Request_GetLock{GetLock: &pb.GetLockRequest{Lock: "L"}}}
		resp, _ := AnswerWithClock(m.Reader(), req, m.Now(), access.Local(), m.Standstills())
		lock := resp.GetGetLock().Lock
		holder, waiter := lock.Holders[0].GetMayBeOlder(), lock.Waiters[0].GetMayBeOlder()
		if holder != lacksStandstills || waiter != lacksStandstills {
			t.Errorf("may_be_older is %v for the holder and %v for the waiter, want %v", holder, waiter, lacksStandstills)
		}
	}
}
