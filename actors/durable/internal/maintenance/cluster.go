package maintenance

import (
	"context"

	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/durable/internal/node"
	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A cluster answers questions about the cluster, as this member sees it. It changes nothing.
type cluster struct{ Config }

// checkJoined returns an error that explains why this member has not started Raft, or nil if it
// has.
func (c *cluster) checkJoined() error {
	if reason := c.Joiner.Waiting(); reason != nil {
		return pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "member %q has not joined a cluster: %v", c.Self.Name, reason)
	}
	return nil
}

// members returns the members to query. A single server has no dialer, and must ignore the node's
// table: if its cluster has shrunk, the table has the former members while the log is replayed.
func (c *cluster) members() *member.Table {
	if c.Dialer != nil {
		return c.Node.Members()
	}
	self := c.Self
	self.Voter = true
	return &member.Table{Members: []member.Member{self}}
}

// view returns the current [node.View], or an error if it has no leader. The view's context is
// canceled when the term or the leader changes.
func (c *cluster) view() (*node.View, error) {
	if err := c.checkJoined(); err != nil {
		return nil, err
	}
	if c.Node.Stopped() {
		return nil, pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "member %q has stopped", c.Self.Name)
	}
	view := c.Node.View()
	if view.Leader.ID == 0 {
		return nil, pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "member %q has no leader", c.Self.Name)
	}
	return view, nil
}

// confirmLeadership returns the view in which this member leads. The view alone proves nothing,
// because a leader that is cut off may not know yet that it was replaced. So confirmLeadership
// performs a read, which only a leader with a quorum answers (E2).
func (c *cluster) confirmLeadership(ctx context.Context) (*node.View, error) {
	notLeader := pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "member %q is not the leader", c.Self.Name)
	view := c.Node.View()
	if view.Leader.ID == 0 && c.Dialer != nil {
		// Followers know the winner of an election before it has committed the entry that lets it lead.
		view = c.awaitLeader(ctx, view.Term)
	}
	if view.Leader.ID != c.Self.ID {
		return nil, notLeader
	}
	replies := make(chan *pb.Response, 1)
	read := &sequencer.Call{
		Request: &pb.Request{Op: &pb.Request_ListEvents{ListEvents: new(pb.ListEventsRequest)}},
		Reply:   func(resp *pb.Response) { replies <- resp },
	}
	if err := c.Replica.Accept(ctx, []*sequencer.Call{read}); err != nil {
		return nil, pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "%v", err)
	}
	select {
	case resp := <-replies:
		if err := resp.GetError(); err != nil {
			return nil, pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "%v", err)
		}
		return view, nil
	case <-view.Context.Done():
		return nil, notLeader
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// awaitLeader waits briefly for a leader whose term is at least term. It returns the latest view,
// which may still have no leader or an earlier term.
func (c *cluster) awaitLeader(ctx context.Context, term uint64) *node.View {
	ctx, cancel := context.WithTimeout(ctx, c.Dialer.Timeout())
	defer cancel()
	for {
		view := c.Node.View()
		found := view.Term >= term && view.Leader.ID != 0
		if found || c.Node.Stopped() || ctx.Err() != nil {
			return view
		}
		select {
		case <-view.Context.Done():
		case <-ctx.Done():
		}
	}
}
