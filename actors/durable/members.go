package durable

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// catchUpInterval is how often the leader checks the progress of a membership change.
const catchUpInterval = 20 * time.Millisecond

var errIsLeader = errors.New("it is the leader; use TransferLeader first")

// AddMember adds a member that is running at address with an empty directory. It returns when the
// member has caught up and become a voter. It must be called on the leader.
//
// AddMember is idempotent. Call it again if ctx ends first, or if the error wraps a *pb.Error with
// REASON_OUTCOME_UNKNOWN. Any membership change returns that error if the leader changes while it
// is in progress.
func (j *Journal) AddMember(ctx context.Context, name, address string) (err error) {
	defer wrap(&err, "add member %q", name)
	if err := j.checkLeader(); err != nil {
		return err
	}
	for _, s := range j.serversNamed(name) {
		if !isVoter(s) {
			continue
		}
		const exists = "it already exists; choose another name or use ReplaceMember"
		if s.Address != raftAddress(s.ID, address) {
			return errors.New(exists)
		}
		if _, err := j.probe(s.Address, j.timeout(ctx)); err != nil {
			return fmt.Errorf("%s: %w", exists, err)
		}
	}
	return j.addVoter(ctx, name, address)
}

// ReplaceMember is like [Journal.AddMember], but replaces the member of that name, which must no
// longer be running. If the member at address still has its directory, only the address changes.
func (j *Journal) ReplaceMember(ctx context.Context, name, address string) (err error) {
	defer wrap(&err, "replace member %q", name)
	if err := j.checkLeader(); err != nil {
		return err
	}
	if name == j.Member() {
		return errIsLeader
	}
	return j.addVoter(ctx, name, address)
}

// RemoveMember removes a follower, which should then be stopped. It must be called on the leader.
// It fails unless a quorum of the remaining voters is reachable.
func (j *Journal) RemoveMember(ctx context.Context, name string) (err error) {
	defer wrap(&err, "remove member %q", name)
	if err := j.checkLeader(); err != nil {
		return err
	}
	if name == j.Member() {
		return errIsLeader
	}
	if len(j.serversNamed(name)) == 0 {
		return errors.New("no such member")
	}
	return j.removeServers(ctx, name, "")
}

// servers returns the latest Raft configuration. The caller must not modify it.
func (j *Journal) servers() []raft.Server { return j.raft.GetConfiguration().Configuration().Servers }

// serversWhere returns the servers in the latest Raft configuration for which match returns true.
func (j *Journal) serversWhere(match func(raft.Server) bool) []raft.Server {
	servers := slices.Clone(j.servers())
	return slices.DeleteFunc(servers, func(s raft.Server) bool { return !match(s) })
}

func isVoter(s raft.Server) bool { return s.Suffrage == raft.Voter }

// serversNamed returns the servers with a member name. There are several during a replacement.
func (j *Journal) serversNamed(name string) []raft.Server {
	return j.serversWhere(func(s raft.Server) bool { return memberName(s.ID) == name })
}

// addVoter adds a member and removes any others with the same name.
func (j *Journal) addVoter(ctx context.Context, name, address string) error {
	id, err := j.invite(ctx, name, address)
	if err != nil {
		return err
	}
	to := raftAddress(id, address)
	// For an existing voter, AddNonvoter changes only the address.
	addNonvoter := func() raft.Future { return j.raft.AddNonvoter(id, to, 0, 0) }
	if err := j.changeMembers(ctx, addNonvoter); err != nil {
		return err
	}
	if err := j.awaitCatchUp(ctx, to); err != nil {
		return err
	}

	// Remove the old member before promoting the new one. Otherwise both would be voters for a
	// time, and the lost member would increase the size of the quorum.
	if err := j.removeServers(ctx, name, id); err != nil {
		return err
	}
	addVoter := func() raft.Future { return j.raft.AddVoter(id, to, 0, 0) }
	if err := j.changeMembers(ctx, addVoter); err != nil {
		return err
	}

	// Wait for the followers to learn of the new voter. Until then, they neither vote for it nor
	// ask for its vote, so stopping the leader could leave the cluster unable to elect a new one.
	j.awaitFollowers(ctx, j.raft.CommitIndex())
	return nil
}

// awaitCatchUp waits until the member at an address has applied every entry that is committed now.
func (j *Journal) awaitCatchUp(ctx context.Context, to raft.ServerAddress) error {
	target := j.raft.CommitIndex()
	for {
		resp, err := j.probe(to, j.timeout(ctx))
		if err == nil && resp.Applied >= target {
			return nil
		}
		running := j.sleep(catchUpInterval)
		if !running || j.raft.State() != raft.Leader {
			return changeInterrupted(raft.ErrLeadershipLost)
		}
		if ctx.Err() != nil {
			return fmt.Errorf("it has not caught up yet: %w", ctx.Err())
		}
	}
}

// invite checks the member at address, makes it join this cluster and returns its ID.
func (j *Journal) invite(ctx context.Context, name, address string) (raft.ServerID, error) {
	if err := j.options.Cluster.checkAddress(address); err != nil {
		return "", err
	}
	stats, err := j.replica.Stats()
	if err != nil {
		return "", err
	}
	resp, err := j.probe(raftAddress("", address), j.timeout(ctx))
	switch {
	case err != nil:
		return "", err
	case resp.Member.Name != name:
		return "", fmt.Errorf("the member at %s is named %q", address, resp.Member.Name)
	case resp.Version < stats.ClusterVersion:
		return "", fmt.Errorf("it supports only cluster version %d, but version %d is in force; upgrade it",
			resp.Version, stats.ClusterVersion)
	}

	conn, _, err := j.connect(raftAddress(resp.Member.ID, address), purposeJoin, j.timeout(ctx))
	if err != nil {
		return "", err
	}
	_ = conn.Close()
	return resp.Member.ID, nil
}

// awaitFollowers waits until every reachable member has applied an entry, or ctx ends.
func (j *Journal) awaitFollowers(ctx context.Context, index uint64) {
	lagging := func(m *pb.Member) bool { return m.Error == "" && m.Lag > 0 }
	for ctx.Err() == nil {
		members := j.memberStatuses(ctx, j.servers(), index)
		if !slices.ContainsFunc(members, lagging) {
			return
		}
		if !j.sleep(catchUpInterval) {
			return
		}
	}
}

// removeServers removes every server with a member name, except keep.
func (j *Journal) removeServers(ctx context.Context, name string, keep raft.ServerID) error {
	if err := j.removing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer j.removing.Release(1)
	for _, s := range j.serversNamed(name) {
		if s.ID == keep {
			continue
		}
		if err := j.checkQuorumWithout(ctx, s.ID); err != nil {
			return err
		}
		remove := func() raft.Future { return j.raft.RemoveServer(s.ID, 0, 0) }
		if err := j.changeMembers(ctx, remove); err != nil {
			return fmt.Errorf("removing %q: %w", s.ID, err)
		}
	}
	return nil
}

// checkQuorumWithout returns an error if removing a server would leave no reachable quorum. Raft
// uses a new configuration before it commits, so such a removal could not even be undone.
func (j *Journal) checkQuorumWithout(ctx context.Context, id raft.ServerID) error {
	voters := j.serversWhere(func(s raft.Server) bool { return isVoter(s) && s.ID != id })
	var down []string
	for _, m := range j.memberStatuses(ctx, voters, 0) {
		if m.Error != "" {
			down = append(down, m.Name)
		}
	}
	if 2*len(down) >= len(voters) {
		return fmt.Errorf("the remaining %d members would have no quorum; "+
			"first restart or remove the unreachable ones: %s", len(voters), strings.Join(down, ", "))
	}
	return nil
}

// changeMembers starts a configuration change and waits until it commits.
func (j *Journal) changeMembers(ctx context.Context, change func() raft.Future) error {
	err := j.await(ctx, func() error { return change().Error() })
	if err != nil && ctx.Err() == nil {
		return changeInterrupted(err)
	}
	return err
}

// changeInterrupted returns the error for a membership change that the next leader may complete.
func changeInterrupted(cause error) error {
	return pb.Errorf(pb.Reason_REASON_OUTCOME_UNKNOWN,
		"the membership change may have taken effect (%v); check the cluster status and repeat it if necessary", cause)
}
