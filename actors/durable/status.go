package durable

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// Status returns this member's view of the cluster. It queries every member, waiting up to twice
// Cluster.Timeout, and works on followers too. If this member has not joined a cluster, the error
// explains what it is waiting for.
func (j *Journal) Status(ctx context.Context) (_ *pb.ClusterStatus, err error) {
	defer wrap(&err, "status")
	if err := j.checkJoined(); err != nil {
		return nil, err
	}
	stats, err := j.replica.Stats()
	if err != nil {
		return nil, err
	}
	// Query the members first, because an election may finish meanwhile.
	members := j.memberStatuses(ctx, j.servers(), j.raft.CommitIndex())
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	slices.SortFunc(members, func(a, b *pb.Member) int { return strings.Compare(a.Name, b.Name) })
	s := &pb.ClusterStatus{
		Leader:    j.leaderName(),
		Version:   stats.ClusterVersion,
		Members:   members,
		ClusterId: j.ClusterID(),
	}
	if start := j.fsm.currentTerm(); start != nil && s.Leader != "" {
		s.LeaderSince = proto.CloneOf(start.WallTime)
	}
	return s, nil
}

// clockSkew returns how far a peer's clock is ahead, given the time in its response to a probe that
// was sent at sent. It excludes any difference that network delay could explain.
func clockSkew(peerTime, sent time.Time) time.Duration {
	ahead := max(time.Until(peerTime), 0)
	behind := max(sent.Sub(peerTime), 0)
	return ahead - behind
}

// memberStatuses queries servers concurrently, so that a frozen one does not delay the others.
// Their lag is measured against the given log index.
func (j *Journal) memberStatuses(ctx context.Context, servers []raft.Server, index uint64) []*pb.Member {
	members := make([]*pb.Member, len(servers))
	var queries sync.WaitGroup
	for i, s := range servers {
		queries.Go(func() { members[i] = j.memberStatus(ctx, s, index) })
	}
	queries.Wait()
	return members
}

func (j *Journal) memberStatus(ctx context.Context, s raft.Server, index uint64) *pb.Member {
	_, address := splitAddress(s.Address)
	m := &pb.Member{Name: memberName(s.ID), Address: address, Voter: isVoter(s)}
	if j.options.Cluster == nil {
		m.Address = ""
	}

	var applied uint64
	var skew time.Duration
	sent := time.Now()
	if s.ID == j.id {
		applied = j.raft.AppliedIndex()
		m.MaxVersion = machine.ClusterVersion
		m.Problem = j.problem()
	} else {
		resp, err := j.probe(s.Address, j.timeout(ctx))
		if err != nil {
			m.Error = err.Error()
		} else {
			applied = resp.Applied
			m.MaxVersion = resp.Version
			m.Problem = resp.Problem
			skew = clockSkew(resp.Time, sent)
		}
	}
	m.Lag = index - min(applied, index)
	m.ClockSkew = durationpb.New(skew)
	return m
}
