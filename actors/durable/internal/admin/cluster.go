package admin

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/actors/durable/internal/join"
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

// view returns the current view, or an error if it has no leader.
func (c *cluster) view() (*node.View, error) {
	if err := c.checkJoined(); err != nil {
		return nil, err
	}
	view := c.Node.View()
	if view.Leader.ID == 0 {
		return nil, pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "member %q has no leader", c.Self.Name)
	}
	return view, nil
}

// confirmLeadership returns the view in which this member leads. It performs a read, which only a
// leader with a quorum answers (E2).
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

func (c *cluster) status(ctx context.Context) (*pb.ClusterStatus, error) {
	if err := c.checkJoined(); err != nil {
		return nil, err
	}
	stats, err := c.Replica.Stats()
	if err != nil {
		return nil, err
	}
	// Query the members first, because an election may finish meanwhile.
	members := c.memberStatuses(ctx, c.Node.Members().Members, c.Node.Progress().Committed)
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	slices.SortStableFunc(members, func(a, b *pb.Member) int { return cmp.Compare(a.Name, b.Name) })
	view := c.Node.View()
	s := &pb.ClusterStatus{
		Leader:    view.Leader.Name,
		Version:   stats.ClusterVersion,
		Members:   members,
		ClusterId: c.Joiner.Cluster().String(),
	}
	if s.Leader != "" {
		s.LeaderSince = c.LeaderSince(view.Term)
	}
	return s, nil
}

// memberStatuses queries members concurrently, so that a frozen one does not delay the others.
// Their lag is measured against the given log index.
func (c *cluster) memberStatuses(ctx context.Context, members []member.Member, index uint64) []*pb.Member {
	statuses := make([]*pb.Member, len(members))
	var queries sync.WaitGroup
	for i, m := range members {
		queries.Go(func() { statuses[i] = c.memberStatus(ctx, m, index) })
	}
	queries.Wait()
	return statuses
}

func (c *cluster) memberStatus(ctx context.Context, m member.Member, index uint64) *pb.Member {
	status := &pb.Member{Name: m.Name, Address: m.Address, Voter: m.Voter, Lag: index, ClockSkew: durationpb.New(0)}
	// The table learns a one-member cluster's address only when a second member is added.
	if m.ID == c.Self.ID && len(c.Node.Members().Members) == 1 {
		status.Address = c.Self.Address
	}
	sent := time.Now()
	report, err := c.probe(ctx, m)
	if err != nil {
		status.Error = err.Error()
		return status
	}
	status.Lag = index - min(report.Applied, index)
	status.MaxVersion = report.Version
	status.Problem = report.Problem
	status.ClockSkew = durationpb.New(clockSkew(report.Time, sent))
	return status
}

// probe returns the report of any member, including this one.
func (c *cluster) probe(ctx context.Context, m member.Member) (*join.Report, error) {
	if m.ID == c.Self.ID {
		return c.Joiner.Report(), nil
	}
	return join.Probe(ctx, c.Dialer, m)
}

// clockSkew returns how far a peer's clock is ahead, given the time in its response to a probe that
// was sent at sent. It excludes any difference that network delay could explain.
func clockSkew(peerTime, sent time.Time) time.Duration {
	ahead := max(time.Until(peerTime), 0)
	behind := max(sent.Sub(peerTime), 0)
	return ahead - behind
}
