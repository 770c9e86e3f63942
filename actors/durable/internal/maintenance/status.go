package maintenance

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/actors/durable/internal/join"
	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/durable/internal/peer"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file builds the cluster's status. The member asks every other member for its own report,
// instead of asking the leader, so the status is available even without a leader.

func (c *cluster) status(ctx context.Context) (*pb.ClusterStatus, error) {
	if err := c.checkJoined(); err != nil {
		return nil, err
	}
	stats, err := c.Replica.Stats()
	if err != nil {
		return nil, err
	}

	// Query the members first, because an election may finish meanwhile.
	table := c.members()
	inbound := make(chan error, 1)
	go func() { inbound <- c.checkInbound(ctx, table) }()
	results := c.probeAll(ctx, table.Members)
	inboundErr := <-inbound
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	view := c.Node.View()
	s := &pb.ClusterStatus{
		Leader:    view.Leader.Name,
		Version:   stats.ClusterVersion,
		ClusterId: c.Joiner.Cluster().String(),
		NotAdded:  c.notAdded(table),
	}
	if s.Leader != "" {
		s.LeaderSince = c.LeaderSince(view.Term)
	}
	committed := leaderCommit(results, view.Leader.ID)
	for _, r := range results {
		status := r.status(committed)
		if s.Leader != "" && r.err == nil {
			status.Problem = r.report.NotReady
		}
		if r.member.ID == c.Self.ID && inboundErr != nil {
			status.Error = inboundErr.Error()
		}
		// The table learns a one-member cluster's address only when a second member is added.
		if r.member.ID == c.Self.ID && len(results) == 1 {
			status.Address = c.Self.Address
		}
		s.Members = append(s.Members, status)
	}
	slices.SortStableFunc(s.Members, func(a, b *pb.Member) int { return cmp.Compare(a.Name, b.Name) })
	return s, nil
}

// notAdded returns the servers that this member's configuration lists, but that have never been in
// the cluster's table of members. A removed member is not one of them, because it stays listed
// until this member restarts.
func (c *cluster) notAdded(table *member.Table) (servers []*pb.Member) {
	listed := c.Joiner.Report().Listed
	for _, name := range slices.Sorted(maps.Keys(listed)) {
		if len(table.Named(name)) == 0 && !table.IsRemovedName(name) {
			servers = append(servers, &pb.Member{Name: name, Address: listed[name]})
		}
	}
	return servers
}

// leaderCommit returns the leader's commit index or, if the leader has not reported it, the highest
// one that any member has.
func leaderCommit(results []probeResult, leader uint64) (index uint64) {
	for _, r := range results {
		if r.err != nil {
			continue
		}
		if r.member.ID == leader {
			return r.report.Committed
		}
		index = max(index, r.report.Committed)
	}
	return index
}

// A probeResult has either a member's report or an error.
type probeResult struct {
	member member.Member
	report *join.Report
	skew   time.Duration
	err    error
}

// status describes the member, with its lag measured against the given log index.
func (r probeResult) status(index uint64) *pb.Member {
	m := r.member
	status := &pb.Member{Name: m.Name, Address: m.Address, Voter: m.Voter, Lag: index, ClockSkew: durationpb.New(r.skew)}
	if r.err != nil {
		status.Error = r.err.Error()
		return status
	}
	status.Lag = index - min(r.report.Applied, index)
	status.MaxVersion = r.report.Version
	status.Problem = r.report.Problem
	return status
}

// memberStatuses queries members, and measures their lag against the given log index.
func (c *cluster) memberStatuses(ctx context.Context, members []member.Member, index uint64) (statuses []*pb.Member) {
	for _, r := range c.probeAll(ctx, members) {
		statuses = append(statuses, r.status(index))
	}
	return statuses
}

// probeAll queries members concurrently, so that a frozen one does not delay the others.
func (c *cluster) probeAll(ctx context.Context, members []member.Member) []probeResult {
	results := make([]probeResult, len(members))
	var queries sync.WaitGroup
	for i, m := range members {
		queries.Go(func() {
			sent := time.Now()
			report, err := c.probe(ctx, m)
			results[i] = probeResult{member: m, report: report, err: err}
			if err == nil {
				results[i].skew = clockSkew(report.Time, sent)
			}
		})
	}
	queries.Wait()
	return results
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

// checkInbound asks the other members to open a new connection to this one, because a probe of
// itself would pass no firewall. It returns an error if at least one has tried, and none has
// succeeded.
func (c *cluster) checkInbound(ctx context.Context, table *member.Table) (failure error) {
	others := table.Select(func(m member.Member) bool { return m.ID != c.Self.ID })
	type attempt struct {
		from   string
		result string // why the member could not connect, or ""
		err    error  // why the member has not responded
	}
	attempts := make(chan attempt, len(others))
	var requests sync.WaitGroup
	defer requests.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, m := range others {
		requests.Go(func() {
			result, err := c.requestDialBack(ctx, m)
			attempts <- attempt{m.Name, result, err}
		})
	}

	for range others {
		a := <-attempts
		if a.err != nil {
			continue
		}
		if a.result == "" {
			return nil
		}
		failure = fmt.Errorf("member %q cannot open a new connection to it: %s", a.from, a.result)
	}
	return failure
}

// requestDialBack returns why a member cannot connect to this one, or "" if it can.
func (c *cluster) requestDialBack(ctx context.Context, m member.Member) (result string, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.Dialer.Timeout())
	defer cancel()
	response, err := c.Dialer.Post(ctx, m, dialBackPath, nil)
	if err != nil {
		return "", err
	}
	defer response.Close()
	err = json.NewDecoder(io.LimitReader(response, maxActionBytes)).Decode(&result)
	return result, err
}

func (c *cluster) serveDialBack(w http.ResponseWriter, r *http.Request, from peer.Sender) error {
	sender, ok := c.Node.Members().Find(from.ID)
	if !ok {
		return fmt.Errorf("%v is not a member of this cluster", from.Member)
	}
	// The sender waits for one whole timeout, and must get the response before that ends.
	ctx, cancel := context.WithTimeout(r.Context(), c.Dialer.Timeout()*3/4)
	defer cancel()
	var result string
	if _, err := join.Probe(ctx, c.Dialer, sender); err != nil {
		result = err.Error()
	}
	_ = json.NewEncoder(w).Encode(result) // it fails only if the sender has gone
	return nil
}
