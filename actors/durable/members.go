package durable

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// catchUpInterval is how often the leader checks the progress of a membership change.
const catchUpInterval = 20 * time.Millisecond

var errIsLeader = errors.New("it is the leader; use TransferLeader first")

// AddMember adds a member that is running at address with an empty directory and [Cluster.Join].
// It returns when the member has caught up and become a voter. If ctx ends first, call it again.
// It must be called on the leader.
func (j *Journal) AddMember(ctx context.Context, name, address string) (err error) {
	defer wrap(&err, "add member %q", name)
	if err := j.checkLeader(); err != nil {
		return err
	}
	if slices.ContainsFunc(j.serversNamed(name), func(s raft.Server) bool { return s.Suffrage == raft.Voter }) {
		return errors.New("it already exists; choose another name or use ReplaceMember")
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

// RemoveMember removes a follower, which should then be stopped and its directory deleted. It must
// be called on the leader.
func (j *Journal) RemoveMember(ctx context.Context, name string) (err error) {
	defer wrap(&err, "remove member %q", name)
	switch err := j.checkLeader(); {
	case err != nil:
		return err
	case name == j.Member():
		return errIsLeader
	case len(j.serversNamed(name)) == 0:
		return errors.New("no such member")
	}
	return j.removeServers(ctx, name, "")
}

// servers returns the latest Raft configuration. The caller must not modify it.
func (j *Journal) servers() []raft.Server { return j.raft.GetConfiguration().Configuration().Servers }

// serversNamed returns the servers with a member name. There are several during a replacement.
func (j *Journal) serversNamed(name string) []raft.Server {
	return slices.DeleteFunc(slices.Clone(j.servers()), func(s raft.Server) bool { return memberName(s.ID) != name })
}

// addVoter adds a member and removes any others with the same name.
func (j *Journal) addVoter(ctx context.Context, name, address string) error {
	id, err := j.invite(ctx, name, address)
	if err != nil {
		return err
	}
	to := raftAddress(id, address)
	// For an existing voter, AddNonvoter changes only the address.
	if err := j.await(ctx, func() error { return j.raft.AddNonvoter(id, to, 0, 0).Error() }); err != nil {
		return err
	}
	for target := j.raft.CommitIndex(); ; {
		if resp, err := j.probe(to, j.timeout(ctx)); err == nil && resp.Applied >= target {
			break
		}
		if !j.sleep(catchUpInterval) || ctx.Err() != nil {
			return fmt.Errorf("it has not caught up yet: %w", cmp.Or(ctx.Err(), errStopped))
		}
	}
	// Remove first, or the lost member would count towards a larger quorum.
	if err := j.removeServers(ctx, name, id); err != nil {
		return err
	}
	if err := j.await(ctx, func() error { return j.raft.AddVoter(id, to, 0, 0).Error() }); err != nil {
		return err
	}
	// Until a follower knows the new voter, it neither grants it a vote nor asks it for one. Stopping
	// the leader at that point could leave the cluster unable to elect another.
	j.awaitFollowers(ctx, j.raft.CommitIndex())
	return nil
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
	lagging := func(m MemberStatus) bool { return m.Err == nil && m.Applied < index }
	for {
		status, err := j.Status(ctx)
		if err != nil || !slices.ContainsFunc(status.Members, lagging) || !j.sleep(catchUpInterval) {
			return
		}
	}
}

// removeServers removes every server with a member name, except keep.
func (j *Journal) removeServers(ctx context.Context, name string, keep raft.ServerID) error {
	for _, s := range j.serversNamed(name) {
		if s.ID == keep {
			continue
		}
		if err := j.await(ctx, func() error { return j.raft.RemoveServer(s.ID, 0, 0).Error() }); err != nil {
			return fmt.Errorf("removing %q: %w", s.ID, err)
		}
	}
	return nil
}
