package sequencer

import (
	"errors"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/feed"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

const (
	// wallTimeInterval is how often the leader logs its wall clock (E2).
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
	tokenFloor   lease.Token   // the configured floor to establish
	nextWallTime lease.Instant // when to log the wall clock
	backoffUntil lease.Instant
}

// now reads the engine's clock, which follows the monotonic clock (E5).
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

func (a *sequencerActor) lead(t Term) {
	a.follow() // end an earlier term
	floor, err := a.chooseTokenFloor()
	if err != nil {
		a.fail(err)
		return
	}
	a.term = &term{Term: t, base: a.machine.Now(), tokenFloor: floor}
	if a.config.Journal == nil {
		a.term.version = machine.ClusterVersion // there are no other members to wait for
	}
	a.propose()
}

// follow ends the term, if any, because the leader has changed.
func (a *sequencerActor) follow() {
	parkedErr := pb.Errorf(pb.Reason_REASON_OUTCOME_UNKNOWN, "the leader changed; repeat the call")
	a.stepDown(errNoLeader(), parkedErr)
}

// stepDown ends the term, if any, and fails the queued and parked calls. Proposed calls keep
// waiting, because the journal may still learn their outcome.
func (a *sequencerActor) stepDown(queuedErr, parkedErr *pb.Error) {
	for _, l := range a.backlog {
		for _, call := range l.queue {
			a.reply(call, queuedErr.Response())
		}
		l.queue = nil
	}
	a.term = nil
	a.backlog = nil
	a.stopTimer()
	for _, p := range a.acquirePolls {
		a.unpark(p, parkedErr.Response())
	}
	for p := range a.eventPolls {
		a.unpark(p, parkedErr.Response())
	}
}

// schedule arranges the next proposal. It runs after every message.
func (a *sequencerActor) schedule() {
	moreMessages := len(a.mailbox) > 0 || a.flushing
	if a.config.Journal == nil && len(a.backlog) > 0 && !moreMessages {
		a.propose() // there is no write to share, and no other call that could come first
	}
	if a.term == nil || a.proposed != nil || a.flushing {
		return
	}

	backlogDue := lease.Never
	if len(a.backlog) > 0 {
		backlogDue = a.backlogDue
	}
	dueAtOnce := backlogDue == lease.MinInstant
	if dueAtOnce || a.pollsBehind {
		// Propose after the calls that are already in the mailbox, so that they share one write.
		a.flushing = true
		a.post(flush{})
		return
	}

	at := min(backlogDue, a.nextTick(), a.term.nextWallTime)
	needsMaintenance := a.machine.HasSurplusLocks() || a.machine.Stats().ClusterVersion < a.term.version
	if needsMaintenance {
		at = a.machine.Now()
	}
	at = max(at, a.term.backoffUntil)
	// A timer that fires too early is harmless, so it is never postponed.
	if at < a.timerAt {
		a.timerAt = at
		delay := at.Sub(a.term.now())
		a.timer.Reset(time.Duration(delay))
	}
}

func (a *sequencerActor) stopTimer() {
	a.timer.Stop()
	a.timerAt = lease.Never
}

// nextTick returns the instant by which a command must be logged, or [lease.Never] (E2).
func (a *sequencerActor) nextTick() lease.Instant {
	deadline := a.machine.NextDeadline()
	if deadline == lease.Never {
		return lease.Never
	}
	return min(deadline, a.machine.Now().Add(feed.MaxTickInterval))
}

// propose stamps the queued calls and passes them to the journal. Only one proposal is in flight
// at a time, and the calls that arrive meanwhile form the next one.
func (a *sequencerActor) propose() {
	t := a.term
	if t == nil || a.proposed != nil {
		return
	}

	t.lastProposal++
	p := &proposal{at: t.now()}
	p.Term = t.Number
	p.Id = t.lastProposal
	p.Applied = a.machine.Stats().Applied
	a.addMaintenance(p)
	a.addCalls(p)
	if len(p.Commands) == 0 && a.nextTick() <= p.at {
		p.add(&pb.Command{Kind: &pb.Command_Tick_{Tick: &pb.Command_Tick{}}}, nil)
	}

	// Another member may have become the leader, so even a read needs an entry (E2).
	confirmsLeadership := len(p.queries) > 0 && t.ConfirmReads
	needsEntry := len(p.Commands) > 0 || confirmsLeadership
	if !needsEntry || a.config.Journal == nil {
		a.applyOwn(p)
		return
	}

	// Append waits for the actor to apply the proposal, so it must run on another goroutine.
	a.proposed = p
	go func() {
		start := time.Now()
		err := a.config.Journal.Append(&p.Proposal)
		if err == nil && a.config.OnCommit != nil {
			a.config.OnCommit(len(p.Commands), time.Since(start))
		}
		a.post(appended{err})
	}()
}

// addMaintenance adds the leader's own commands. They are derived from the state, so if the
// proposal fails, the next one includes them again.
func (a *sequencerActor) addMaintenance(p *proposal) {
	stats := a.machine.Stats()
	if p.at >= a.term.nextWallTime {
		firstOfTerm := a.term.nextWallTime == 0
		tick := &pb.Command_Tick{WallTime: timestamppb.Now(), NewLeader: firstOfTerm}
		p.add(&pb.Command{Kind: &pb.Command_Tick_{Tick: tick}}, nil)
	}
	if stats.ConfiguredFloor < a.term.tokenFloor {
		p.add(&pb.Command{Kind: &pb.Command_TokenFloor{TokenFloor: int64(a.term.tokenFloor)}}, nil)
	}
	if stats.ClusterVersion < a.term.version {
		p.add(&pb.Command{Kind: &pb.Command_ClusterVersion{ClusterVersion: a.term.version}}, nil)
	}
	if a.machine.HasSurplusLocks() {
		drop := &pb.Command_DropLocks{Locks: a.machine.SurplusLocks()}
		p.add(&pb.Command{Kind: &pb.Command_DropLocks_{DropLocks: drop}}, nil)
	}
}

// addCalls fills p from the lanes, and rejects the calls that are over a quota.
func (a *sequencerActor) addCalls(p *proposal) {
	reserved := reservation{
		usage:    make(map[*userState]machine.Usage),
		acquires: make(map[string]reservedAcquires),
		stores:   make(map[string]*userState),
	}
	for _, call := range a.dequeue() {
		if request.Is(call.Request, request.Query) {
			p.queries = append(p.queries, call)
			continue
		}
		if err := a.reserve(&reserved, call); err != nil {
			a.reject(call, err)
			continue
		}
		cmd := &pb.Command{User: call.User.Name, Kind: &pb.Command_Request{Request: call.Request}}
		if call.Request.GetOpenSession() != nil {
			// The ID is random, so it must be in the log for all members to agree on it (N1).
			cmd.NewSessionId = uuid.NewString()
		}
		p.add(cmd, call)
	}
}

// finishProposal handles the result of Journal.Append. It fails the proposal's calls unless they
// were answered when it was applied.
func (a *sequencerActor) finishProposal(err error) {
	p := a.proposed
	a.proposed = nil
	if p.applied {
		return
	}
	if a.term != nil {
		a.term.backoffUntil = a.term.now().Add(appendBackoff)
	}

	// A query has no effect, so it is safe to repeat whether or not the proposal was committed.
	failure := errNoLeader()
	for _, call := range p.queries {
		a.reply(call, failure.Response())
	}
	if !errors.Is(err, ErrNotLogged) {
		failure = pb.Errorf(pb.Reason_REASON_OUTCOME_UNKNOWN, "the request may or may not have taken effect: %v", err)
	}
	for _, call := range p.calls {
		if call != nil {
			a.reply(call, failure.Response())
		}
	}
}
