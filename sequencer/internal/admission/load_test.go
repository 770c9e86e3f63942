package admission

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// meterAfter returns a meter that has been consulted for d, with the given scheduling delay.
func meterAfter(t *testing.T, d, delay time.Duration) *LoadMeter {
	m := &LoadMeter{Yield: func() { time.Sleep(delay) }}
	t.Cleanup(func() { time.Sleep(2 * delay) }) // for the last sample
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		m.Overloaded()
	}
	return m
}

func TestOverloadRefusesOnlyNewSessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := meterAfter(t, time.Second, 2*maxSchedulingDelay)
		var limit, refusal *pb.Error
		m.OnLimit = func(_ string, err *pb.Error) { limit = err }
		open := &Call{
			User:    access.Local(),
			Request: parse(t, "open_session{}"),
			Reply:   func(resp *pb.Response) { refusal = resp.GetError() },
		}
		keepAlive := &Call{User: access.Local(), Request: parse(t, "keep_alive{}")}
		if admitted := m.Admit([]*Call{open, keepAlive}); len(admitted) != 1 || admitted[0] != keepAlive {
			t.Errorf("admitted %v, want only the keepalive", admitted)
		}
		if refusal.GetField() != "load" || limit != refusal {
			t.Errorf("refused with %v, and reported %v", refusal, limit)
		}
	})
}

func TestOnePauseIsNoOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if meterAfter(t, 2200*time.Millisecond, 2*time.Second).Overloaded() {
			t.Error("the process is overloaded")
		}
	})
}

func TestOverloadIsForgottenWhileIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := meterAfter(t, time.Second, 2*maxSchedulingDelay)
		time.Sleep(2 * maxSampleGap)
		if m.Overloaded() {
			t.Error("the process is still overloaded")
		}
	})
}
