package maintenance

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors/durable/internal/join"
	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
)

func TestClockSkewExcludesNetworkDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sent := time.Now()
		time.Sleep(2 * time.Second)
		for afterSent, want := range map[time.Duration]time.Duration{
			-3 * time.Second: -3 * time.Second,
			0:                0,
			2 * time.Second:  0,
			5 * time.Second:  3 * time.Second,
		} {
			if got := clockSkew(sent.Add(afterSent), sent); got != want {
				t.Errorf("for a time %v after the probe, the skew is %v, want %v", afterSent, got, want)
			}
		}
	})
}

func TestLagIsMeasuredAgainstTheLeader(t *testing.T) {
	reached := func(id, index uint64) probeResult {
		report := &join.Report{Committed: index, Applied: index}
		return probeResult{member: member.Member{ID: id}, report: report}
	}
	// The members respond at different times, so a follower can seem to be ahead.
	results := []probeResult{reached(1, 12), {member: member.Member{ID: 2}, err: errors.New("down")}, reached(3, 10)}
	for leader, want := range map[uint64][3]uint64{3: {0, 10, 0}, 2: {0, 12, 2}, 0: {0, 12, 2}} {
		var got [3]uint64
		for i, r := range results {
			got[i] = r.status(leaderCommit(results, leader)).Lag
		}
		if got != want {
			t.Errorf("with the leader %d, the lags are %v, want %v", leader, got, want)
		}
	}
}
