package history_test

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/history"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func (s *service) resize(user, lock string, size *uint32) {
	s.tick(time.Second)
	s.send(user, &pb.ResizeRequest{Lock: lock, Size: size})
}

func slotOf(lock string) *pb.AcquireRequest {
	return &pb.AcquireRequest{Lock: lock, Mode: pb.Mode_MODE_SHARED, Limit: 4}
}

// sizesOf returns the sizes that result from events, in lock order.
func sizesOf(t *testing.T, events []*pb.Event) (sizes []string) {
	t.Helper()
	for key, claim := range follow(t, events)(math.MaxUint64) {
		if key[1] == "size" {
			sizes = append(sizes, key[0]+" "+claim)
		}
	}
	slices.Sort(sizes)
	return sizes
}

func TestSearchFindsEarlierSizes(t *testing.T) {
	for files := range 4 {
		t.Run(fmt.Sprint(files, " new files"), func(t *testing.T) {
			s, members, dirs := newService(t, 1)
			s.resize("ann", "red/paused", new(uint32(3)))
			s.resize("bob", "red/paused", new(uint32(0)))
			s.resize("ann", "red/removed", new(uint32(2)))
			s.resize("ann", "red/removed", nil)
			s.resize("ann", "blue/hidden", new(uint32(5)))
			for range files {
				members[0].EndFile()
				s.tick(time.Hour)
			}
			s.tick(time.Hour)
			from := s.time()
			s.acquire(s.open("red", "job", time.Minute), slotOf("red/paused"))
			must(t, members[0].Stop())

			want := []string{"red/paused 0 bob"}
			for _, req := range []*pb.ReadHistoryRequest{
				{From: from},
				{From: from, StateOnly: true},
				{From: from, Lock: "red/paused"},
				{From: from, Client: "job"},
				{Client: "job"},
				{From: from, Problems: true},
			} {
				got := sizesOf(t, search(t, req, viewer("red", "red/"), dirs...).Events)
				if !slices.Equal(got, want) {
					t.Errorf("%v: got the sizes %q, want %q", req, got, want)
				}
			}
			all := search(t, &pb.ReadHistoryRequest{From: from, Problems: true}, access.Local(), dirs...)
			if got := sizesOf(t, all.Events); len(got) != 2 {
				t.Errorf("a user who sees all locks got the sizes %q, want two", got)
			}
		})
	}
}

func TestSearchFollowsASizeToItsEnd(t *testing.T) {
	s, members, dirs := newService(t, 1)
	s.resize("ann", "P", new(uint32(0)))
	id := s.open("red", "job", time.Minute)
	s.acquire(id, slotOf("P"))
	s.send("red", &pb.CloseSessionRequest{SessionId: id})
	for range 3 { // after which the search no longer follows the lock
		members[0].EndFile()
		s.tick(time.Hour)
	}
	s.resize("ann", "P", nil)
	must(t, members[0].Stop())

	got := search(t, &pb.ReadHistoryRequest{Client: "job"}, access.Local(), dirs...)
	if len(got.ofType(pb.EventType_EVENT_TYPE_SIZE_SET)) != 1 || sizesOf(t, got.Events) != nil {
		t.Errorf("got\n%swant one size and its removal", text(got.Events))
	}
}

func TestRepeatedPauseKeepsItsUserAndTime(t *testing.T) {
	s, _, _ := newService(t, 0)
	id := s.open("red", "job", time.Minute)
	s.acquire(id, slotOf("P"))
	s.send("red", &pb.CloseSessionRequest{SessionId: id})
	s.resize("ann", "P", new(uint32(0)))
	pausedAt := s.time().AsTime()
	s.tick(time.Hour)

	repeated := s.State()
	if len(repeated) != 1 {
		t.Fatalf("a new file repeats %v, want one size", repeated)
	}
	got := history.DecodeLine(history.AppendLine(nil, repeated[0]))
	isPause := got.Type == pb.EventType_EVENT_TYPE_SIZE_SET && got.Size != nil && *got.Size == 0
	if !isPause || !got.Repeated || got.User != "ann" || got.Limit != 4 || !got.Time.AsTime().Equal(pausedAt) {
		t.Errorf("a new file repeats %v, want a pause by ann at %v with the limit 4", got, pausedAt)
	}
}
