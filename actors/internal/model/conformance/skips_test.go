package conformance

import (
	"cmp"
	"fmt"
	"testing"

	"github.com/leasekeeper/lkactor/lockactor/record"
	"github.com/leasekeeper/lkactor/sequencer/machine/machinetest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// TestN13_N14_OldOrFinishedWorkIsNeverGranted checks the purpose of the two rules, without the
// model. It leaves out the requests that rewrite a record, because they lift the guarantee.
func TestN13_N14_OldOrFinishedWorkIsNeverGranted(t *testing.T) {
	t.Parallel()
	type work struct{ lock, value string }
	skipped := map[pb.Cause]int{}
	versions, values := 0, 0
	checkLiveLogs(t, 35, func(log []*pb.Command) error {
		m := newLive()
		granted := map[string]int64{}
		done := map[work]bool{} // no log is long enough for a lock to forget a value
		for i, cmd := range log {
			req := cmd.GetRequest()
			key := cmp.Or(req.GetWrite().GetKey(), req.GetDelete().GetKey())
			if key == record.LatestKey || key == record.OnceKey {
				continue
			}
			// What expires before the command may still be granted.
			_, events := machinetest.Apply(m, &pb.Command{Time: cmd.Time, Kind: &pb.Command_Tick_{Tick: &pb.Command_Tick{}}})
			expiries := len(events)
			resp, caused := machinetest.Apply(m, cmd)
			var marked work
			if resp.GetMarkDone() != nil {
				marked = work{req.GetMarkDone().Lock, req.GetMarkDone().Once}
			}

			for j, e := range append(events, caused...) {
				if e.Type == pb.EventType_EVENT_TYPE_WITHDRAWN {
					skipped[e.Cause]++
				}
				if e.Type != pb.EventType_EVENT_TYPE_GRANTED {
					continue
				}
				if e.Latest != 0 {
					if e.Latest < granted[e.Lock] {
						return fmt.Errorf("command %d: %v follows version %d", i, e, granted[e.Lock])
					}
					granted[e.Lock] = e.Latest
					versions++
				}
				if e.Once != "" {
					w := work{e.Lock, e.Once}
					justMarked := w == marked && j >= expiries
					if done[w] || justMarked {
						return fmt.Errorf("command %d: %v has a recorded value", i, e)
					}
					values++
				}
			}
			done[marked] = true
		}
		return nil
	})
	replaced := skipped[pb.Cause_CAUSE_REPLACED]
	done := skipped[pb.Cause_CAUSE_DONE]
	t.Logf("%d versions were granted and %d replaced; %d values were granted and %d done", versions, replaced, values, done)
	if min(versions, replaced, values, done) == 0 {
		t.Error("the logs lack one of these outcomes")
	}
}
