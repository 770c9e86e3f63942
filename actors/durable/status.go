package durable

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/leasekeeper/lkactor/sequencer"
)

// Status is one member's view of its cluster.
type Status struct {
	Leader  string         // empty if unknown
	Since   time.Time      // when the leader took over, by its wall clock; zero if unknown
	Version uint32         // the cluster version in force
	Members []MemberStatus // sorted by name
}

// MemberStatus describes one member.
type MemberStatus struct {
	Name, Address string // a single server has no address
	Voter         bool   // false until a new member has caught up
	Err           error  // why the member did not respond
	Applied       uint64 // the index of the last log entry that it has applied
	Lag           uint64 // the number of committed entries that it has not applied
	Version       uint32 // the newest cluster version that it supports
	// ClockSkew is how far its wall clock is ahead of the reporting member's, beyond what network
	// delay can explain. Skew does not affect leases (E5).
	ClockSkew time.Duration
}

// Status queries every member, waiting up to twice Cluster.Timeout. It works on followers too.
// If this member has not joined a cluster, the error explains what it is waiting for.
func (j *Journal) Status(ctx context.Context) (s Status, err error) {
	defer wrap(&err, "status")
	if err := j.checkJoined(); err != nil {
		return s, err
	}
	stats, err := j.replica.Stats()
	if err != nil {
		return s, err
	}
	s.Members = j.memberStatuses(ctx, j.servers()) // first, because an election may finish meanwhile
	s.Leader, s.Version = j.Leader(), stats.ClusterVersion
	if start := j.fsm.currentTerm(); start != nil && s.Leader != "" {
		s.Since = start.WallTime.AsTime()
	}
	slices.SortFunc(s.Members, func(a, b MemberStatus) int { return strings.Compare(a.Name, b.Name) })
	return s, ctx.Err()
}

// memberStatuses queries servers concurrently, so that a frozen one does not delay the others.
func (j *Journal) memberStatuses(ctx context.Context, servers []raft.Server) []MemberStatus {
	committed := j.raft.CommitIndex()
	members := make([]MemberStatus, len(servers))
	var queries sync.WaitGroup
	for i, s := range servers {
		queries.Go(func() {
			members[i] = j.memberStatus(ctx, s)
			members[i].Lag = committed - min(members[i].Applied, committed)
		})
	}
	queries.Wait()
	return members
}

func (j *Journal) memberStatus(ctx context.Context, s raft.Server) MemberStatus {
	_, address := splitAddress(s.Address)
	m := MemberStatus{Name: memberName(s.ID), Address: address, Voter: s.Suffrage == raft.Voter}
	if j.options.Cluster == nil {
		m.Address = ""
	}
	if s.ID == j.id {
		m.Applied, m.Version = j.raft.AppliedIndex(), sequencer.ClusterVersion
		return m
	}
	sent := time.Now()
	resp, err := j.probe(s.Address, j.timeout(ctx))
	if m.Err = err; err == nil {
		m.Applied, m.Version = resp.Applied, resp.Version
		m.ClockSkew = max(time.Until(resp.Time), 0) + min(resp.Time.Sub(sent), 0)
	}
	return m
}
