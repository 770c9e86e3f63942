package history_test

import (
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestFileThatEndsOneCommandEarlierRevivesNoLease(t *testing.T) {
	s, members, dirs := newService(t, 2)
	id := s.open("u", "job", time.Hour)
	token := s.lock(id, "L")
	must(t, members[1].Stop())
	s.send("u", &pb.ReleaseRequest{SessionId: id, Lock: "L", Token: token})
	must(t, members[0].Stop())

	if got, want := text(searchAll(t, dirs...).Events), text(s.events); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}
