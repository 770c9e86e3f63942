package cli

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestAgeThatMayLackAnOutageIsShownAsABound(t *testing.T) {
	for mayBeOlder, want := range map[bool]string{
		false: "held by etl for 12s, token 7, expires in 0s",
		true:  "held by etl for >=12s, token 7, expires in 0s",
	} {
		h := &pb.Holder{Lease: &pb.Lease{Token: 7}, HeldFor: durationpb.New(12 * time.Second), MayBeOlder: &mayBeOlder}
		if got := formatHolder(h, "etl"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
