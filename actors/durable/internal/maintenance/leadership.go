package maintenance

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/leasekeeper/lkactor/actors/durable/internal/join"
	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/durable/internal/node"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file has the actions that only the leader can carry out: it changes the members, transfers
// leadership, and enables a newer cluster version. A new member first copies the log as a learner,
// and gets its vote once it has caught up.

const (
	// upgradeInterval is how often a leader checks whether all members support a newer version.
	upgradeInterval = time.Second
	// maxSuccessorLag is how many entries a member may lag and still take over without a search for
	// a better one.
	maxSuccessorLag = 64
)

// A leadership acts on the cluster during one view in which this member leads.
type leadership struct {
	*cluster
	view     *node.View
	changing *semaphore.Weighted // see Service
}

// add adds a member, unless another voter has its name.
func (l *leadership) add(ctx context.Context, name, address string) error {
	const exists = "it already exists; choose another name or use ReplaceMember"
	for _, m := range l.Node.Members().Named(name) {
		if !m.Voter {
			continue
		}
		if m.Address != address {
			return errors.New(exists)
		}
		if _, err := l.probe(ctx, m); err != nil {
			return fmt.Errorf("%s: %w", exists, err)
		}
	}
	if name == l.Self.Name {
		return nil
	}
	return l.replace(ctx, name, address)
}

// replace makes the member at an address a voter, and removes any others with its name.
func (l *leadership) replace(ctx context.Context, name, address string) error {
	m, err := l.invite(ctx, name, address)
	if err != nil {
		return err
	}
	err = l.change(ctx, func(t *member.Table) (*member.Change, error) {
		if err := checkNotRemoved(t, m); err != nil { // a removal may have overtaken the invitation
			return nil, err
		}
		self, _ := t.Find(l.Self.ID)
		existing, exists := t.Find(m.ID)
		switch {
		case t.IsOnlyVoter(self.ID) && self.Address != l.Self.Address:
			// It has been a single server, or an earlier attempt has stored a mistyped address.
			return &member.Change{Kind: member.SetAddress, Member: l.Self}, nil
		case !exists:
			return &member.Change{Kind: member.AddLearner, Member: m}, nil
		case existing.Address != address:
			return &member.Change{Kind: member.SetAddress, Member: m}, nil
		}
		return nil, nil
	})
	if err != nil {
		return err
	}
	if err := l.awaitCatchUp(ctx, m); err != nil {
		return err
	}

	err = l.change(ctx, func(t *member.Table) (*member.Change, error) {
		if err := checkNotRemoved(t, m); err != nil {
			return nil, err
		}
		existing, _ := t.Find(m.ID)
		// Remove the old member before promoting the new one. Otherwise both would be voters for a
		// time, and the lost member would increase the size of the quorum.
		removal, err := l.nextRemoval(ctx, t, name, m.ID)
		if removal != nil || err != nil || existing.Voter {
			return removal, err
		}
		return &member.Change{Kind: member.Promote, Member: m}, nil
	})
	if err != nil {
		return err
	}
	l.awaitFollowers(ctx)
	return nil
}

// checkNotRemoved returns an error if the name or the ID of a new member has been removed. A name
// stays removed, because a member that missed its return would go on refusing it.
func checkNotRemoved(t *member.Table, m member.Member) error {
	if t.IsRemovedName(m.Name) {
		return errors.New("a member with that name was removed, and the name cannot be used again; " +
			"restart the server under a new name and on a new directory")
	}
	if t.IsRemoved(m.ID) {
		return errors.New("its directory belongs to a member that was removed; restart it on a new directory")
	}
	return nil
}

// remove removes the members with a name, unless an earlier call has done that.
func (l *leadership) remove(ctx context.Context, name string) error {
	if t := l.Node.Members(); len(t.Named(name)) == 0 && !t.IsRemovedName(name) {
		return errors.New("no such member")
	}
	err := l.change(ctx, func(t *member.Table) (*member.Change, error) { return l.nextRemoval(ctx, t, name, 0) })
	if err != nil {
		return err
	}
	l.awaitFollowers(ctx)
	return nil
}

// change proposes the step that next returns for the current table of members, until it returns
// none.
func (l *leadership) change(ctx context.Context, next func(*member.Table) (*member.Change, error)) error {
	if err := l.changing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer l.changing.Release(1)
	for {
		table := l.Node.Members()
		step, err := next(table)
		if step == nil {
			return err
		}
		err = l.Node.ChangeMembers(ctx, l.view, table, *step)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			return changeInterrupted(err)
		}
	}
}

// changeInterrupted returns the error for a membership change that the next leader may complete.
func changeInterrupted(cause error) error {
	return pb.Errorf(pb.Reason_REASON_OUTCOME_UNKNOWN,
		"the membership change may have taken effect (%v); check the cluster status and repeat it if necessary", cause)
}

// nextRemoval returns the removal of a member with a name, other than keep, or nil if there is
// none. It returns an error if the remaining voters would have no reachable quorum, because such a
// removal could not even be undone.
func (l *leadership) nextRemoval(ctx context.Context, t *member.Table, name string, keep uint64) (*member.Change, error) {
	named := t.Select(func(m member.Member) bool { return m.Name == name && m.ID != keep })
	if len(named) == 0 {
		return nil, nil
	}
	voters := t.Select(func(m member.Member) bool { return m.Voter && m.ID != named[0].ID })
	var down []string
	for _, status := range l.memberStatuses(ctx, voters, 0) {
		if status.Error != "" {
			down = append(down, status.Name)
		}
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if 2*len(down) >= len(voters) {
		return nil, fmt.Errorf("the remaining %d members would have no quorum; "+
			"first restart or remove the unreachable ones: %s", len(voters), strings.Join(down, ", "))
	}
	return &member.Change{Kind: member.Remove, Member: named[0]}, nil
}

// invite checks the member at an address, makes it join this cluster and returns it.
func (l *leadership) invite(ctx context.Context, name, address string) (m member.Member, err error) {
	if err := l.CheckAddress(address); err != nil {
		return m, err
	}
	stats, err := l.Replica.Stats()
	if err != nil {
		return m, err
	}
	m = member.Member{Name: name, Address: address}
	// Refuse a removed name before the probe, so that the operator need not start the server first.
	if err := checkNotRemoved(l.Node.Members(), m); err != nil {
		return m, err
	}
	report, err := join.Probe(ctx, l.Dialer, m)
	if err != nil {
		return m, err
	}
	if report.Version < stats.ClusterVersion {
		return m, fmt.Errorf("it supports only cluster version %d, but version %d is in force; upgrade it",
			report.Version, stats.ClusterVersion)
	}
	m.ID = report.Identity.ID
	if err := checkNotRemoved(l.Node.Members(), m); err != nil {
		return m, err
	}
	return m, join.Invite(ctx, l.Dialer, m)
}

// awaitCatchUp waits until a member has applied every entry that is committed now, and can reach
// this leader.
func (l *leadership) awaitCatchUp(ctx context.Context, m member.Member) error {
	target := l.Node.Progress().Committed
	for {
		report, err := l.probe(ctx, m)
		if err == nil && report.Applied >= target && report.Problem == "" {
			return nil
		}
		if !l.sleep(pollInterval) {
			return changeInterrupted(node.ErrLeadershipLost)
		}
		if ctx.Err() != nil {
			return fmt.Errorf("it has not caught up yet: %w", ctx.Err())
		}
	}
}

// awaitFollowers waits briefly until every reachable member has applied a change. Until then, a
// follower neither reports it nor asks a new voter for its vote.
func (l *leadership) awaitFollowers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, l.Dialer.Timeout())
	defer cancel()
	index := l.Node.Progress().Committed
	lags := func(m *pb.Member) bool { return m.Error == "" && m.Lag > 0 }
	for ctx.Err() == nil {
		statuses := l.memberStatuses(ctx, l.Node.Members().Members, index)
		if !slices.ContainsFunc(statuses, lags) || !l.sleep(pollInterval) {
			return
		}
	}
}

// sleep waits for d. It returns false if the view ends first.
func (l *leadership) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-l.view.Context.Done():
		return false
	}
}

// transfer makes the named member the leader, or any up-to-date voter if name is empty.
func (l *leadership) transfer(ctx context.Context, name string) error {
	next := l.successor(ctx, name)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case l.view.Context.Err() != nil:
		return pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "member %q is no longer the leader", l.Self.Name)
	case next.ID == 0 && name == "":
		return errors.New("no other voter is reachable and following this leader")
	case next.ID == 0 && len(l.Node.Members().Named(name)) == 0:
		return fmt.Errorf("the cluster has no member named %q", name)
	case next.ID == 0:
		return fmt.Errorf("member %q is not a reachable voter that follows this leader", name)
	}

	if err := l.Node.TransferLeader(ctx, l.view, next.ID); err != nil {
		return err
	}
	leader := l.awaitLeader(ctx, l.view.Term+1).Leader
	if leader.ID != next.ID && (name != "" || leader.ID == l.Self.ID) {
		return pb.Errorf(pb.Reason_REASON_OUTCOME_UNKNOWN,
			"the leader has stepped down, but member %q has not taken over; check the cluster status", next.Name)
	}
	return nil
}

// successor returns the target of a transfer, or the zero value. It probes the candidates, because
// requests would wait for an election timeout while Raft tried an unreachable one.
func (l *leadership) successor(ctx context.Context, name string) (best member.Member) {
	candidates := l.Node.Members().Select(func(m member.Member) bool {
		return m.Voter && m.ID != l.Self.ID && (name == "" || m.Name == name)
	})

	type progress struct {
		member  member.Member
		applied uint64 // 0 if it cannot take over
	}
	committed := l.Node.Progress().Committed
	results := make(chan progress, len(candidates))
	var probes sync.WaitGroup
	defer probes.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, m := range candidates {
		probes.Go(func() {
			p := progress{member: m}
			report, err := l.probe(ctx, m)
			if err == nil && report.Problem == "" && report.Leader == l.Self.ID {
				p.applied = report.Applied
			}
			results <- p
		})
	}

	var applied uint64
	for range candidates {
		p := <-results
		if p.applied > applied {
			best = p.member
			applied = p.applied
			if applied+maxSuccessorLag >= committed {
				break // the remaining candidates may be frozen
			}
		}
	}
	return best
}

// enableVersions returns when this program's cluster version is in force, or the view ends.
func (l *leadership) enableVersions() {
	for {
		stats, err := l.Replica.Stats()
		if err != nil || stats.ClusterVersion == machine.ClusterVersion {
			return
		}
		supported := uint32(machine.ClusterVersion)
		for _, m := range l.memberStatuses(l.view.Context, l.members().Members, 0) {
			supported = min(supported, m.MaxVersion) // 0 for an unreachable member
		}
		l.Replica.EnableVersion(supported)
		if !l.sleep(upgradeInterval) {
			return
		}
	}
}
