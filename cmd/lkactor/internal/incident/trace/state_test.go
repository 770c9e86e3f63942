package trace

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/sequencer/history/historytest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func randomSet(random *rand.Rand) (claims []*pb.Claim) {
	for _, i := range random.Perm(4)[:1+random.IntN(3)] {
		claim := &pb.Claim{Lock: fmt.Sprint("L", i)}
		switch random.IntN(8) {
		case 0:
			claim.Latest = 1 + random.Int64N(100)
		case 1, 2, 3:
			claim.Mode = pb.Mode_MODE_SHARED
			claim.Limit = random.Uint32N(4)
		}
		claims = append(claims, claim)
	}
	return claims
}

// A snapshot has the engine's own queues, so the events up to it must add up to the same state.
func TestStateOfRandomSetsMatchesTheSnapshot(t *testing.T) {
	describe := func(s *State) map[string][]string {
		claims := make(map[string][]string)
		for _, l := range s.Locks(Time{}, "", "") {
			for _, c := range slices.Concat(l.Holders, l.Waiters) {
				claims[l.Lock] = append(claims[l.Lock], fmt.Sprint(c.SessionID, " ", c.Token))
			}
		}
		return claims
	}
	for seed := range uint64(5) {
		random := rand.New(rand.NewPCG(seed, 0))
		engine := historytest.NewEngine()
		start := timestamppb.New(time.Date(2026, 3, 1, 3, 0, 0, 0, time.UTC))
		engine.Apply(&pb.Command{Kind: &pb.Command_Tick_{Tick: &pb.Command_Tick{WallTime: start}}})
		var state State
		tracer := newHistoryTracer(time.UTC, "", state.Add)
		for step := range 100 {
			id := fmt.Sprint("s", step)
			apply := func(req *pb.Request) {
				now := time.Duration(step/2) * time.Second
				cmd := &pb.Command{Time: int64(now), NewSessionId: id, Kind: &pb.Command_Request{Request: req}}
				_, events := engine.Apply(cmd)
				for _, e := range events {
					tracer.add(e)
				}
			}
			apply(&pb.Request{Op: &pb.Request_OpenSession{OpenSession: &pb.OpenSessionRequest{Name: id}}})
			set := &pb.AcquireRequest{SessionId: id, Seq: 1, Locks: randomSet(random)}
			apply(&pb.Request{Op: &pb.Request_Acquire{Acquire: set}})
			ended := &pb.CloseSessionRequest{SessionId: fmt.Sprint("s", step-random.IntN(20))}
			apply(&pb.Request{Op: &pb.Request_CloseSession{CloseSession: ended}})

			var snapshot State
			repeater := newHistoryTracer(time.UTC, "", snapshot.Add)
			for _, e := range engine.State() {
				repeater.add(e)
			}
			if got, want := describe(&state), describe(&snapshot); !maps.EqualFunc(got, want, slices.Equal) {
				t.Fatalf("seed %d, step %d: got %v, want %v", seed, step, got, want)
			}
		}
	}
}
