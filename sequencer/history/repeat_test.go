package history_test

import (
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/leasekeeper/lkactor/sequencer/history"
	"github.com/leasekeeper/lkactor/sequencer/history/historytest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestE3_RepeatedLeaseKeepsItsRenewal(t *testing.T) {
	engine := historytest.NewEngine()
	for _, text := range []string{
		`tick:{wall_time:{seconds:1000}}`,
		`new_session_id:"s" request:{open_session:{name:"job" ttl:{seconds:600}}}`,
		`request:{acquire:{session_id:"s" seq:1 lock:"L" ttl:{seconds:10}}}`,
		`time:5000000000 request:{renew:{session_id:"s" lock:"L" token:1 ttl:{seconds:60}}}`,
	} {
		cmd := new(pb.Command)
		if err := prototext.Unmarshal([]byte(text), cmd); err != nil {
			t.Fatal(err)
		}
		if resp, _ := engine.Apply(cmd); resp.GetError() != nil {
			t.Fatalf("%s: %v", text, resp)
		}
	}
	state := engine.State()
	if len(state) != 1 {
		t.Fatalf("a new file repeats %v, want one lease", state)
	}
	got := history.DecodeLine(history.AppendLine(nil, state[0]))
	if !got.Time.AsTime().Equal(time.Unix(1000, 0)) || !got.Until.AsTime().Equal(time.Unix(1065, 0)) {
		t.Errorf("a new file repeats %v, want a lease from second 1000 until 1065", got)
	}
}
