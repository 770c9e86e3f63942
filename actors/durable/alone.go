package durable

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// A single server, a restored backup and a cluster that has shrunk all hold a one-member cluster,
// which needs no other member's vote. If it is started with a list of other members, they may be
// granting the same locks. It therefore starts Raft only after each has confirmed that it is not.

// mustConfirmAlone reports whether the directory holds a one-member cluster although other members
// are listed.
func (j *Journal) mustConfirmAlone() bool {
	c := j.options.Cluster
	listsOthers := c != nil && len(c.Members) > 1
	alone := len(j.stored.servers) == 1 && j.stored.servers[0].ID == j.id
	return listsOthers && alone
}

// confirmAlone queries every other listed member once, and returns a nil reason if this member may
// start Raft. It has the same signature as pollPeers, but never names a leader.
func (j *Journal) confirmAlone() (leader string, reason error) {
	c := j.options.Cluster
	var silent, causes []string
	for _, name := range slices.Sorted(maps.Keys(c.Members)) {
		if name == j.Member() {
			continue
		}
		peer, err := j.probe(raftAddress("", c.Members[name]), c.Timeout)
		if err != nil {
			silent = append(silent, name)
			causes = append(causes, err.Error())
			continue
		}
		if err := j.checkPeerOfLoneMember(name, peer); err != nil {
			return "", fmt.Errorf("%s holds a one-member cluster, but %w", j.dir, err)
		}
	}
	if len(silent) == 0 {
		return "", nil
	}
	return "", fmt.Errorf("%s holds a one-member cluster, and waits for %s to confirm that they hold no other; "+
		"start them, or if they are gone for good, start this member without a list (no --cluster flags or "+
		"LKACTOR_CLUSTER variables) to serve at once: %s",
		j.dir, strings.Join(silent, ", "), strings.Join(causes, "; "))
}

// checkPeerOfLoneMember returns an error if a listed member could grant locks without this one.
func (j *Journal) checkPeerOfLoneMember(name string, peer *handshakeResponse) error {
	if peer.Member.Name != name {
		return wrongNameError(name, j.options.Cluster.Members[name], peer)
	}
	if !peer.Joined {
		// A new cluster needs all the members that it lists. With Cluster.Join, there is only one.
		formsItsOwn := len(peer.Members) > 1 && peer.Members[j.Member()] == ""
		if formsItsOwn {
			return differentListError(name, peer)
		}
		return nil
	}
	if peer.Member.Cluster != j.identity().Cluster {
		return fmt.Errorf("member %q holds another one, %v; decide which is current, and restart the members of the "+
			"other on new directories, keeping the old ones", name, peer.Member.Cluster)
	}
	// A removed member has nothing that this one lacks.
	hasOtherLeader := peer.Leader != "" && peer.Leader != j.id
	isAhead := peer.Applied > j.stored.end.Index || peer.Stored.compare(j.stored.end) > 0
	if hasOtherLeader || isAhead {
		return fmt.Errorf("member %q has a later state of it, so this is an old copy; restart this member on a new "+
			"directory, keep the old one, and use 'lkactor cluster replace' (ReplaceMember)", name)
	}
	return nil
}

// errEmptyAndAlone rejects a new cluster of one, which looks the same as a member that has lost its
// disk.
var errEmptyAndAlone = errors.New("it holds no cluster yet, and Cluster.Members lists only this member; list all " +
	"members, so that one that has lost its disk cannot start a second cluster (a single server has no list)")

// listsOnlyItself reports whether the options describe a cluster of one. A nil c does not.
func (c *Cluster) listsOnlyItself() bool { return c != nil && len(c.Members) == 1 && !c.Join }
