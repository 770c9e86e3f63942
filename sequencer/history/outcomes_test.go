package history_test

import (
	"slices"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestViewerSeesTheFailuresOnItsLocks(t *testing.T) {
	s, members, dirs := newService(t, 1)
	for _, locks := range [][]string{{"blue/0", "red/0"}, {"blue/1"}} {
		id := s.open("blue", "etl", time.Minute)
		for _, lock := range locks {
			s.lock(id, lock)
		}
		s.send("blue", &pb.CloseSessionRequest{SessionId: id, Outcome: &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_KIND_FAILED}})
	}
	members[0].EndFile()

	for _, req := range []*pb.ReadHistoryRequest{{Problems: true}, {Lock: "red/0"}, {}} {
		ends := search(t, req, viewer("red", "red/"), dirs...).ofType(pb.EventType_EVENT_TYPE_SESSION_ENDED)
		if len(ends) != 1 || !slices.Equal(ends[0].Locks, []string{"red/0"}) {
			t.Errorf("search for {%v}: want one failure, on red/0 alone, got\n%s", req, text(ends))
		}
	}
}
