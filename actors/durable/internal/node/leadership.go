package node

import (
	"context"

	"go.etcd.io/raft/v3"

	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
)

// Winning an election does not yet let the state machine lead. The winner first proposes an entry
// that starts its term. Once that is applied, so is everything from earlier terms, and only then
// may the sequencer timestamp requests.
//
// The rest of the program learns who leads from the View, which this file keeps in step with Raft.

// startDueWork starts what is due in Raft's current state: the election of a sole voter, the first
// entry of a new leader, or a transfer of leadership.
func (l *loop) startDueWork() {
	status := l.raft.BasicStatus()
	term := status.GetTerm()
	isLeader := status.RaftState == raft.StateLeader

	// The table of members is current only once everything that is committed has been applied.
	isAlone := status.Applied == status.GetCommit() && l.Members().IsOnlyVoter(l.config.Self.ID)
	if isAlone && status.RaftState == raft.StateFollower {
		_ = l.raft.Campaign() // it never fails
	}

	mustAnnounce := isLeader && l.announcedTerm != term
	if mustAnnounce && !l.changeIsPending() { // see change.go
		if err := l.raft.Propose(l.config.Machine.TermStart(term)); err == nil {
			l.announcedTerm = term
		}
	}

	// A transfer waits for the pending proposal, so that it has a definite outcome.
	if t := l.transfer; t != nil && isLeader && l.pending == nil {
		if !t.started {
			t.started = true
			l.raft.TransferLeader(t.to)
		}
		if l.raft.BasicStatus().LeadTransferee == raft.None { // Raft has refused, or has given up
			close(t.failed)
			l.transfer = nil
		}
	}
}

// leads reports whether this member may propose in a term. Nothing can change that before the loop
// handles its next event, so an entry is always logged in the term in which it was stamped.
func (l *loop) leads(term uint64) bool {
	status := l.raft.BasicStatus()
	isLeader := status.RaftState == raft.StateLeader && status.GetTerm() == term
	// Propose abandons its entry when the view moves on or the node stops. The next entry would be
	// stamped without knowing whether that one is applied.
	mayHaveAbandoned := l.View().Term > term || l.ctx.Err() != nil
	return isLeader && l.leading == term && !mayHaveAbandoned
}

func (l *loop) propose(p *proposal) {
	if !l.leads(p.term) || l.raft.Propose(p.data) != nil {
		p.done <- ErrNotLeader
		return
	}
	l.pending = p
}

// updateRole brings the state machine and the view into step with Raft.
func (l *loop) updateRole() error {
	status := l.raft.BasicStatus()
	term := status.GetTerm()
	self := l.config.Self
	if status.Lead != self.ID || term != l.leading {
		l.stepDown()
	}

	// Once the term's first entry is applied, so is everything from earlier terms.
	if status.Lead != raft.None && term != l.establishedTerm && term == l.config.Machine.StartedTerm() {
		l.begin("waiting for the sequencer")
		l.establishedTerm = term
		if err := l.config.Machine.Establish(status.Lead == self.ID); err != nil {
			return err
		}
		if status.Lead == self.ID {
			l.lead(term)
		}
	}

	l.publishProgress()
	if status.Lead == self.ID && l.leading == 0 {
		l.view.set(term, member.Member{})
	} else {
		l.view.set(term, l.find(status.Lead))
	}
	return nil
}

// lead publishes that the state machine leads a term.
func (l *loop) lead(term uint64) {
	l.leading = term
	l.elections.Add(1)
	l.publishProgress()
	view := l.view.set(term, l.config.Self)
	if view.Term != term {
		l.config.Machine.EndTerm(term)
		return
	}
	// Receive can end the view while the loop is blocked.
	context.AfterFunc(view.Context, func() { l.config.Machine.EndTerm(term) })
}

// stepDown ends the term that the state machine leads, if any.
func (l *loop) stepDown() {
	if l.leading == 0 {
		return
	}
	l.config.Machine.EndTerm(l.leading)
	l.leading = 0
	l.transfer = nil
	if l.pending != nil {
		l.pending.done <- ErrLeadershipLost
		l.pending = nil
	}
}
