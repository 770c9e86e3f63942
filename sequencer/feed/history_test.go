package feed

import (
	"fmt"
	"slices"
	"testing"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A set is granted some locks without ever joining their queues, but it has waited for those too.
func TestN15_HistoryDatesEachGrantFromTheArrivalOfTheSet(t *testing.T) {
	n := newNight(t)
	n.tick(2)
	n.AcquireSet("set", "K", "L", "M")

	n.feed.StartRecording()
	closeJob := &pb.Request{Op: &pb.Request_CloseSession{CloseSession: &pb.CloseSessionRequest{SessionId: "job"}}}
	cmd := &pb.Command{Kind: &pb.Command_Request{Request: closeJob}}
	n.log(5, cmd)
	n.feed.After(cmd, nil, n.Machine)

	var got []string
	for _, e := range n.feed.StopRecording() {
		if e.Type == pb.EventType_EVENT_TYPE_GRANTED {
			got = append(got, fmt.Sprint(e.Lock, " ", e.Time.AsTime().Sub(e.Since.AsTime())))
		}
	}
	if want := []string{"K 3s", "L 3s", "M 3s"}; !slices.Equal(got, want) {
		t.Errorf("the grants and their waits are %q, want %q", got, want)
	}
}
