package sequencer

import (
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/feed"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

// This file has the leader's clock, and builds each proposal. The state machine reads no clock, so
// time passes for it only through the timestamps of commands. If a deadline is due and there is no
// request, the leader logs a tick, a command that has only a time.

const (
	// wallTimeInterval is how often the leader logs its wall clock. That serves only to display the
	// engine's instants as times of day, and repeating it corrects for drift (E2).
	wallTimeInterval = lease.Duration(time.Hour)
	// appendBackoff delays the leader's own commands after a failed proposal.
	appendBackoff = lease.Duration(10 * time.Millisecond)
)

// A term is the state of one period of leadership.
type term struct {
	Term
	base         lease.Instant // the engine's clock at Term.Since
	lastProposal uint64
	version      uint32        // the cluster version to enable
	tokenFloor   lease.Token   // the configured number that new tokens must exceed
	nextWallTime lease.Instant // when to log the wall clock
	backoffUntil lease.Instant
}

// now reads the engine's clock. It follows the monotonic clock, so that setting the system's time
// cannot shorten or extend a lease (E5).
func (t *term) now() lease.Instant { return t.base.Add(lease.Duration(time.Since(t.Since))) }

// A proposal is a group of commands and the calls that wait for it.
type proposal struct {
	pb.Proposal
	at      lease.Instant // the timestamp of all its commands and queries
	calls   []*Call       // parallel to Commands; nil for the leader's own commands
	queries []*Call       // answered after the commands
	applied bool
}

func (p *proposal) add(cmd *pb.Command, call *Call) {
	cmd.Time = int64(p.at)
	p.Commands = append(p.Commands, cmd)
	p.calls = append(p.calls, call)
}

// stamp returns the next proposal for the state m: the leader's own commands and then calls, all
// with the current time.
func (t *term) stamp(calls []*Call, m *machine.Machine) *proposal {
	t.lastProposal++
	p := &proposal{at: t.now()}
	p.Term = t.Number
	p.Id = t.lastProposal
	p.Applied = m.Stats().Applied

	t.addMaintenance(p, m)
	for _, call := range calls {
		if request.Is(call.Request, request.Query) {
			p.queries = append(p.queries, call)
			continue
		}
		cmd := &pb.Command{User: call.User.Name, Kind: &pb.Command_Request{Request: call.Request}}
		if call.Request.GetOpenSession() != nil {
			// The ID is random, so it must be in the log for all members to agree on it (N1).
			cmd.NewSessionId = uuid.NewString()
		}
		p.add(cmd, call)
	}
	if len(p.Commands) == 0 && nextTick(m) <= p.at {
		p.add(&pb.Command{Kind: &pb.Command_Tick_{Tick: &pb.Command_Tick{}}}, nil)
	}
	return p
}

// addMaintenance adds the leader's own commands. They are derived from the state, so if the
// proposal fails, the next one includes them again.
func (t *term) addMaintenance(p *proposal, m *machine.Machine) {
	stats := m.Stats()
	if p.at >= t.nextWallTime {
		firstOfTerm := t.nextWallTime == 0
		tick := &pb.Command_Tick{WallTime: timestamppb.Now(), NewLeader: firstOfTerm}
		p.add(&pb.Command{Kind: &pb.Command_Tick_{Tick: tick}}, nil)
	}
	if stats.ConfiguredFloor < t.tokenFloor {
		p.add(&pb.Command{Kind: &pb.Command_TokenFloor{TokenFloor: int64(t.tokenFloor)}}, nil)
	}
	if stats.ClusterVersion < t.version {
		p.add(&pb.Command{Kind: &pb.Command_ClusterVersion{ClusterVersion: t.version}}, nil)
	}
	if m.HasSurplusLocks() {
		drop := &pb.Command_DropLocks{Locks: m.SurplusLocks()}
		p.add(&pb.Command{Kind: &pb.Command_DropLocks_{DropLocks: drop}}, nil)
	}
}

// noteApplied records that one of this member's proposals has been applied.
func (t *term) noteApplied(p *proposal) {
	// addMaintenance logs the wall clock before anything else.
	if len(p.Commands) > 0 && p.Commands[0].GetTick().GetWallTime() != nil {
		t.nextWallTime = p.at.Add(wallTimeInterval)
	}
}

// backOff records that a proposal has failed.
func (t *term) backOff() { t.backoffUntil = t.now().Add(appendBackoff) }

// nextProposal returns when the next proposal is due, if the queued calls are due at callsDue.
func (t *term) nextProposal(m *machine.Machine, callsDue lease.Instant) lease.Instant {
	at := min(callsDue, nextTick(m), t.nextWallTime)
	needsMaintenance := m.HasSurplusLocks() || m.Stats().ClusterVersion < t.version
	if needsMaintenance {
		at = m.Now()
	}
	return max(at, t.backoffUntil)
}

// nextTick returns the instant by which a command must be logged, or [lease.Never]. An expiry takes
// effect only through a command. A distant deadline needs ticks on the way too, because a restart
// resumes the clock from the last command, and the time since then would extend every lease (E2).
func nextTick(m *machine.Machine) lease.Instant {
	deadline := m.NextDeadline()
	if deadline == lease.Never {
		return lease.Never
	}
	return min(deadline, m.Now().Add(feed.MaxTickInterval))
}

// A tickTimer wakes the leader when a proposal is due and no call has triggered one.
type tickTimer struct {
	timer *time.Timer
	at    lease.Instant // when it fires, or Never
}

// newTickTimer returns a stopped timer. It calls fire on another goroutine, and its owner must then
// call fired.
func newTickTimer(fire func()) *tickTimer {
	t := &tickTimer{timer: time.AfterFunc(time.Hour, fire)}
	t.stop() // a timer cannot be created stopped, so its duration above is arbitrary
	return t
}

// fireBy makes the timer fire no later than at, on the clock of a term. A timer that fires too
// early is harmless, so it is never postponed.
func (t *tickTimer) fireBy(at lease.Instant, clock *term) {
	if at < t.at {
		t.at = at
		delay := at.Sub(clock.now())
		t.timer.Reset(time.Duration(delay))
	}
}

func (t *tickTimer) fired() { t.at = lease.Never }

func (t *tickTimer) stop() {
	t.timer.Stop()
	t.at = lease.Never
}
