package durable

import (
	"context"
	"errors"
	"fmt"

	"github.com/google/uuid"

	"github.com/leasekeeper/lkactor/actors/durable/internal/node"
	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/history"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A backend adds to a Journal the methods that only the engine, its metrics and the server call.
// They are on a separate type so that they stay out of the package's public API.
type backend struct{ *Journal }

// Without this interface, the server would offer no backups and the engine no cluster metrics.
var _ sequencer.MemberJournal = backend{}

// Backend implements actors.Journal.
//
// Unstable: it is exported for package actors, and any release may change it.
func (j *Journal) Backend() sequencer.Journal {
	if j.store == nil {
		return nil
	}
	return backend{j}
}

// Start implements [sequencer.Journal].
func (j backend) Start(replica *sequencer.Replica) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	contents := j.contents
	if contents == nil {
		return errors.New("durable: this journal is closed, or was given to an engine before; open the directory again")
	}
	j.contents = nil
	p, err := newParts(j.config, j.store, contents, replica)
	if err != nil {
		return err
	}
	j.running.Store(p)
	p.start(contents.Rollback)
	return nil
}

// Append implements [sequencer.Journal]. It logs a proposal as one Raft entry, and waits until that
// has been applied.
func (j backend) Append(proposal *pb.Proposal) error {
	p := j.running.Load()
	data, err := p.applier.Encode(proposal)
	if err != nil {
		return fmt.Errorf("%w: %w", sequencer.ErrNotLogged, err)
	}
	err = p.node.Propose(proposal.Term, data)
	if err == node.ErrNotLeader {
		return fmt.Errorf("%w: %w", sequencer.ErrNotLogged, err)
	}
	return err
}

// Forward implements [sequencer.Journal]. On a follower, it passes calls to the leader.
func (j backend) Forward(calls []*sequencer.Call) bool {
	p := j.running.Load()
	return p != nil && p.forwarder != nil && p.forwarder.Forward(calls)
}

// Stop implements [sequencer.Journal]. A leader first tries to transfer leadership.
func (j backend) Stop() {
	if p := j.running.Load(); p != nil {
		p.stop()
	}
}

// Member returns this member's name.
func (j backend) Member() string { return j.config.Member }

// ClusterID returns the ID that the members of one cluster share, or "" if this member has not
// joined a cluster. A single server has one too, and a restore creates a new one.
func (j backend) ClusterID() string {
	p := j.running.Load()
	if p == nil || p.joiner.Cluster() == uuid.Nil {
		return ""
	}
	return p.joiner.Cluster().String()
}

// Leader returns the leader's name, which is empty if no leader is known, and may be out of date.
// It may be called once the engine has started.
func (j backend) Leader() string { return j.running.Load().node.View().Leader.Name }

// DroppedHistory returns the number of commands that this process could not write to the history,
// because its disk was full, stalled or failing.
func (j backend) DroppedHistory() uint64 {
	p := j.running.Load()
	if p == nil || p.history == nil {
		return 0
	}
	return p.history.Dropped()
}

// Voters returns, on the leader, the number of voters, and how many of them have responded within
// twice Cluster.Timeout, including the leader itself. On any other member, both are 0. Voters does
// no I/O.
func (j backend) Voters() (voters, reachable int) {
	p := j.running.Load()
	if p == nil || p.node.View().Leader.ID != p.self.ID {
		return 0, 0
	}
	for _, m := range p.node.Members().Members {
		if !m.Voter {
			continue
		}
		voters++
		if m.ID == p.self.ID || p.links.Responds(m.ID) {
			reachable++
		}
	}
	return voters, reachable
}

// Elections returns the number of times that this member has become the leader since the journal
// was opened.
func (j backend) Elections() uint64 {
	p := j.running.Load()
	if p == nil {
		return 0
	}
	return p.node.Elections()
}

// ReceivedSnapshots returns the number of snapshots that this member has installed from a leader
// since the journal was opened.
func (j backend) ReceivedSnapshots() uint64 {
	p := j.running.Load()
	if p == nil {
		return 0
	}
	return p.node.ReceivedSnapshots()
}

// ReadHistory sends the recorded events that match req and that the user may see. All calls
// together use at most half a core, so that running jobs are not affected.
func (j backend) ReadHistory(
	ctx context.Context, req *pb.ReadHistoryRequest, user *access.User,
	visit func(*history.Brief), send func(*pb.ReadHistoryResponse) error,
) (err error) {
	defer wrap(&err, "read history")
	p := j.running.Load()
	if p == nil {
		return errNotStarted()
	}
	return p.search.Read(ctx, req, user, visit, send)
}
