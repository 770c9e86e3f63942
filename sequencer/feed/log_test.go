package feed

import (
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/internal/wire"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

func TestA4_OldEventsAreOutOfRange(t *testing.T) {
	f := New(0)
	for revision := range lease.Token(retainedEvents + 10) {
		f.Add(&lease.Event{Token: revision + 1}, nil)
	}
	outdated := f.NewCursor(&pb.ListEventsRequest{AfterRevision: new(uint64(9))}, access.Local())
	resp, _ := outdated.Next()
	if resp.GetError().GetReason() != pb.Reason_REASON_REVISION_OUT_OF_RANGE {
		t.Errorf("after revision 9: got %v, want out of range", resp.GetError())
	}

	next := uint64(11)
	cursor := f.NewCursor(&pb.ListEventsRequest{AfterRevision: new(uint64(0)), AllowGap: true}, access.Local())
	for cursor.Ready() {
		resp, _ := cursor.Next()
		events := resp.GetListEvents().Events
		for _, e := range events {
			if e.Revision != next || uint64(e.Token) != next || len(events) > wire.MaxPageItems {
				t.Fatalf("got %v in a page of %d, want revision %d", e, len(events), next)
			}
			next++
		}
	}
	if next != retainedEvents+11 {
		t.Errorf("the events end before revision %d", next)
	}
}

func TestRetainedEventsAreBoundedInBytes(t *testing.T) {
	var log eventLog
	name := strings.Repeat("L", request.MaxNameBytes)
	for token := range lease.Token(2 * retainedEvents) {
		log.append(&loggedEvent{Lock: name, Token: token + 1})
	}
	if log.len != retainedEvents {
		t.Errorf("got %d events right after a burst, want %d", log.len, retainedEvents)
	}
	log.append(&loggedEvent{At: lease.Instant(minEventAge), Lock: name})
	oldest := log.compacted() + 1
	if log.len != retainedEventBytes/request.MaxNameBytes || uint64(log.at(oldest).Token) != oldest {
		t.Errorf("got %d events, of which revision %d has token %d", log.len, oldest, log.at(oldest).Token)
	}
}
