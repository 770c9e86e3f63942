package sequencer

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// ErrNotLogged is returned by a [Journal] for a proposal that will never be applied.
var ErrNotLogged = errors.New("the proposal was not logged")

// A Journal makes commands durable, in one order, before they are applied (P1). Package durable
// implements it on Raft.
type Journal interface {
	// Start begins to deliver the stored state, committed proposals and leadership changes to the
	// replica. It does not wait for an election. If it fails, Stop is not called.
	Start(*Replica) error
	// Append logs a proposal, and returns nil once [Replica.Apply] has returned for it. A proposal
	// must never be applied if it is logged in a term other than the one in its Term field.
	//
	// After an error that matches [ErrNotLogged], the proposal is never applied. After any other
	// error it may still be applied, and no further proposal of the same term may be logged.
	//
	// The sequencer makes one call at a time. Append must not modify the proposal.
	Append(*pb.Proposal) error
	// Stop makes current and future calls to Append return, and stops calling the replica.
	Stop()
}

// A Term is a period in which this member is the leader.
type Term struct {
	// Number is copied to each proposal. No two terms have the same number.
	Number uint64
	// Since is when this member received the last command, installed the snapshot or started,
	// whichever was latest. The engine's clock continues from that moment (E5). Since must have a
	// monotonic clock reading.
	Since time.Time
	// ConfirmReads must be set if another member could become the leader. Reads then wait for a
	// proposal to commit, so that a deposed leader cannot answer them (E2).
	ConfirmReads bool
}

// A Replica is the interface through which a [Journal] drives a sequencer. It is safe for
// concurrent use. Except for Fail and Logger, its methods send a message and wait for the actor.
// The actor never waits for the journal. An error means that the sequencer has stopped.
type Replica struct{ h *Handle }

// Replica returns the argument for [Journal.Start].
func (h *Handle) Replica() *Replica { return &Replica{h} }

// Apply applies a committed proposal. If that fails or panics, the sequencer stops. The argument
// entry names the log entry in the resulting error.
func (r *Replica) Apply(entry string, p *pb.Proposal) error {
	return r.h.do(func(a *sequencerActor) {
		a.entry = entry
		if err := a.applyCommitted(p); err != nil {
			a.fail(err)
		}
		a.entry = ""
	})
}

// Restore replaces the state with m, which the caller must no longer use. It ends the term, if any.
func (r *Replica) Restore(m *Machine) error {
	return r.h.do(func(a *sequencerActor) {
		a.follow(a.leader)
		a.setMachine(m)
	})
}

// Snapshot starts a snapshot of the current state. The actor copies the state in steps, and handles
// other messages between them.
func (r *Replica) Snapshot() (*Snapshot, error) {
	var s *Snapshot
	if err := r.h.do(func(a *sequencerActor) { s = a.machine.Snapshot() }); err != nil {
		return nil, err
	}
	s.run = func(f func()) error { return r.h.do(func(*sequencerActor) { f() }) }
	return s, nil
}

// Lead makes the sequencer accept requests. Every proposal that was committed in an earlier term
// must have been applied.
func (r *Replica) Lead(t Term) {
	_ = r.h.do(func(a *sequencerActor) {
		a.config.Logger.Info("became the leader", "term", t.Number)
		a.lead(t)
	})
}

// Follow makes the sequencer reject requests. The leader's name is empty if it is unknown.
func (r *Replica) Follow(leader string) {
	_ = r.h.do(func(a *sequencerActor) {
		if a.term != nil {
			a.config.Logger.Info("lost leadership", "term", a.term.Number)
		}
		a.follow(leader)
	})
}

// EnableVersion makes a leader log a higher cluster version, which every member must support. It
// does not wait for the command to commit, and has no effect beyond the current term.
func (r *Replica) EnableVersion(version uint32) {
	_ = r.h.do(func(a *sequencerActor) {
		if a.term != nil {
			a.term.version = min(version, ClusterVersion)
		}
	})
}

// Stats returns the current statistics.
func (r *Replica) Stats() (Stats, error) { return r.h.Stats() }

// Fail stops the sequencer because the journal cannot continue. It does not wait.
func (r *Replica) Fail(err error) { r.h.post(stop{fmt.Errorf("the journal has failed: %w", err)}) }

// Logger returns the engine's logger, which never blocks.
func (r *Replica) Logger() *slog.Logger { return r.h.config.Logger }
