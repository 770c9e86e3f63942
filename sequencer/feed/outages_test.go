package feed

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/machine/machinetest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A night is a log in which the session "job", with a TTL of 15 s, holds a lock from second 0 on.
// Its methods take seconds on the engine's clock.
type night struct {
	*fleet
	epoch time.Time
}

func newNight(t *testing.T) *night {
	n := &night{fleet: newFleet(t), epoch: time.Date(2026, 3, 1, 3, 0, 0, 0, time.UTC)}
	n.newLeader(0, 0)
	n.Acquire("job", "L")
	return n
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

func (n *night) log(at float64, cmd *pb.Command) {
	cmd.Time = int64(seconds(at))
	n.feed.Before(cmd, n.Machine)
	n.Apply(cmd)
}

func (n *night) tick(times ...float64) {
	for _, at := range times {
		n.log(at, &pb.Command{Kind: &pb.Command_Tick_{Tick: new(pb.Command_Tick)}})
	}
}

// newLeader logs the first tick of a leader whose clock has stood still for the given seconds.
func (n *night) newLeader(at, frozen float64) {
	n.epoch = n.epoch.Add(seconds(frozen))
	tick := &pb.Command_Tick{WallTime: timestamppb.New(n.epoch.Add(seconds(at))), NewLeader: true}
	n.log(at, &pb.Command{Kind: &pb.Command_Tick_{Tick: tick}})
}

func (n *night) request(at float64, req *pb.Request) {
	n.log(at, &pb.Command{Kind: &pb.Command_Request{Request: req}})
}

func (n *night) keepAlive(times ...float64) {
	for _, at := range times {
		n.request(at, &pb.Request{Op: &pb.Request_KeepAlive{KeepAlive: &pb.KeepAliveRequest{SessionId: "job"}}})
	}
}

func (n *night) giveUp(at float64) {
	req := &pb.CloseSessionRequest{SessionId: "job", Expired: true}
	n.request(at, &pb.Request{Op: &pb.Request_CloseSession{CloseSession: req}})
}

func TestA6_ExpiryIsAttributedToTheRightParty(t *testing.T) {
	for _, test := range []struct {
		name              string
		play              func(*night)
		silence, downtime float64
		outages           int
	}{
		{"the job dies", func(n *night) { n.tick(10, 15) }, 15, 0, 0},
		{"the job dies before a short failover", func(n *night) {
			n.newLeader(9.5, 0)
			n.tick(15)
		}, 15, 0, 1},
		{"the job dies after it has survived a restart", func(n *night) {
			n.newLeader(1, 11)
			n.keepAlive(2, 7)
			n.tick(17, 22)
		}, 15, 0, 0},
		{"the job freezes, and gives up after more keepalives", func(n *night) {
			n.tick(10)
			n.keepAlive(14, 19)
			n.giveUp(19)
		}, 14, 0, 0},
		{"a restart, after which the job gives up", func(n *night) {
			n.newLeader(1, 15)
			n.keepAlive(2, 7, 12, 17, 22)
			n.giveUp(22)
		}, 17, 16, 1},
		{"a restart, after which the job is gone", func(n *night) {
			n.newLeader(1, 60)
			n.tick(11, 15)
		}, 75, 61, 1},
		{"a long election", func(n *night) { n.newLeader(20, 0) }, 15, 20, 1},
		{"two elections", func(n *night) {
			n.newLeader(8, 0)
			n.newLeader(16, 0)
		}, 15, 16, 2},
		{"a stalled leader", func(n *night) { n.tick(15.5) }, 15, 15.5, 1},
		{"a restart before the grant", func(n *night) {
			n.newLeader(1, 15)
			n.keepAlive(2)
			req := &pb.ReleaseRequest{SessionId: "job", Lock: "L", Token: 1}
			n.request(3, &pb.Request{Op: &pb.Request_Release{Release: req}})
			n.Acquire("job", "L")
			n.giveUp(4)
		}, 1, 0, 0},
		{"a revocation before a long election", func(n *night) {
			n.request(0, &pb.Request{Op: &pb.Request_Revoke{Revoke: &pb.RevokeRequest{Lock: "L", Token: 1}}})
			n.newLeader(20, 0)
		}, 15, 0, 1},
		{"a revocation before a restart, after which the job gives up", func(n *night) {
			n.request(0, &pb.Request{Op: &pb.Request_Revoke{Revoke: &pb.RevokeRequest{Lock: "L", Token: 1}}})
			n.newLeader(1, 15)
			n.keepAlive(2)
			n.giveUp(3)
		}, 17, 0, 1},
	} {
		t.Run(test.name, func(t *testing.T) {
			n := newNight(t)
			var got Silence
			n.onEvent = func(e *lease.Event) {
				if e.IsExpiry() {
					got = n.feed.tracker.Explain(e)
				}
			}
			test.play(n)
			if got.Length != seconds(test.silence) || len(got.Outages) != test.outages {
				t.Errorf("got %+v, want a silence of %v s with %d outages", got, test.silence, test.outages)
			}
			expiry := n.problems(nil)[0]
			if got := expiry.Outage.AsDuration(); got != seconds(test.downtime) {
				t.Errorf("ListProblems reports an outage of %v, want %v s", got, test.downtime)
			}
			if len(n.feed.tracker.silences) > 0 {
				t.Error("the silences of the ended session are retained")
			}
		})
	}
}

func TestA6_TimelineCountsTheTimeOfARestart(t *testing.T) {
	n := newNight(t)
	n.giveUp(1)
	n.Acquire("next", "L")
	n.newLeader(2, 600)
	n.tick(3)
	n.Close("next")
	describe := func(x *pb.Interval) string {
		held := x.Duration.AsDuration()
		return fmt.Sprintf("%s held for %v until %v ago", x.Session.Name, held, x.EndedAgo.AsDuration())
	}
	machinetest.WantLines(t, n.timeline("L"), describe,
		"job held for 1s until 10m2s ago", "next held for 10m2s until 0s ago")
}

func TestA6_OutageTrackerIsBounded(t *testing.T) {
	n := newNight(t)
	for i := range 2 * maxOutages {
		n.newLeader(float64(i), 10)
		n.keepAlive(float64(i) + 0.5)
	}
	w := &n.feed.tracker
	if len(w.outages) != maxOutages || len(w.silences["job"]) != maxSilences {
		t.Errorf("%d outages and %d silences are retained", len(w.outages), len(w.silences["job"]))
	}
}

func TestA6_RefusingLeaseIncludesOutages(t *testing.T) {
	n := newNight(t)
	held := &lease.Entry{Lock: "L", Client: new(lease.ClientInfo)}
	n.newLeader(1, 60)
	n.tick(2)
	n.feed.AddRefusal(held, n.Now())
	n.newLeader(3, 600)

	resp, _ := n.feed.ListProblems(new(pb.ListProblemsRequest), n.Now(), access.Local())
	got := resp.GetListProblems().RefusingLeases[0]
	if got.HeldFor.AsDuration() != seconds(62) || got.RefusedAgo.AsDuration() != seconds(601) {
		t.Errorf("got %v, want a refusal after 62 s, and 601 s ago", got)
	}
}
