package durable

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/machine"
)

// A member that has lost its disk has forgotten its votes and the entries that it acknowledged. A
// member with an empty directory therefore starts Raft in only two cases: the whole cluster is new,
// or the leader of a running cluster adds it under a new ID.
//
// In a new cluster, each member polls the others until it knows all their IDs, and stores that
// list. It starts Raft once all the others have stored the same list, or one of them has started
// with a list that includes it.

// errStarting is the wait reason during a normal startup. It needs no operator action.
var errStarting = errors.New("it is still starting")

// bootstrap starts Raft. If this member must hear from the others first, it starts discovery
// instead.
func (j *Journal) bootstrap() error {
	if err := j.earlierRollback(); err != nil {
		j.fail(err) // in the same way as when it was first noticed
		return nil
	}

	if j.stored.hasCluster { // a restart
		if j.mustConfirmAlone() {
			j.workers.run(func() { j.discover(j.confirmAlone) })
			return nil
		}
		return j.joinNow()
	}

	c := j.options.Cluster
	if c == nil { // a new single server
		if err := j.storeInitial([]raft.Server{{ID: j.id, Address: j.localAddress()}}); err != nil {
			return err
		}
		return j.joinNow()
	}
	if c.listsOnlyItself() {
		return fmt.Errorf("%s: %w", j.dir, errEmptyAndAlone)
	}
	j.workers.run(func() { j.discover(j.pollPeers) })
	return nil
}

// joinNow starts Raft, unless another goroutine has already decided to.
func (j *Journal) joinNow() error {
	if !j.claimJoin() {
		return nil
	}
	return withRecoveryHint(j.join())
}

// claimJoin reports whether the caller is the first to decide to start Raft. If so, the caller must
// call join.
func (j *Journal) claimJoin() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	first := !j.joining
	j.joining = true
	return first
}

func (j *Journal) joinOrFail() {
	if err := j.join(); err != nil {
		j.fail(err)
	}
}

// storeInitial stores the initial members, and a cluster ID that is derived from their random IDs.
func (j *Journal) storeInitial(servers []raft.Server) error {
	var list []byte
	for _, s := range servers {
		list = fmt.Appendln(list, s.ID, s.Address)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.setCluster(uuid.NewSHA1(uuid.Nil, list), servers)
}

// setCluster updates the identity, which is final once Raft starts. The caller must hold j.mu.
func (j *Journal) setCluster(cluster uuid.UUID, initial []raft.Server) error {
	if cluster == j.self.Cluster {
		return nil
	}
	if j.joining || j.stored.hasCluster {
		return fmt.Errorf("member %q belongs to cluster %v; to join another one, restart it on a new directory, "+
			"and keep the old one", j.Member(), j.self.Cluster)
	}
	next := j.self
	next.Cluster = cluster
	next.Initial = initial
	if err := next.write(j.dir); err != nil {
		return err
	}
	j.self = next
	return nil
}

// acceptInvitation joins a running cluster at its leader's request. It is idempotent. The caller
// must hold j.mu.
func (j *Journal) acceptInvitation(cluster uuid.UUID) error {
	if err := j.setCluster(cluster, nil); err != nil {
		return err
	}
	if j.joining {
		return nil
	}
	if j.stored.hasCluster { // only bootstrap may start Raft on existing state
		return fmt.Errorf("member %q cannot be added: %w", j.Member(), j.waitReason)
	}
	j.joining = true
	j.workers.run(j.joinOrFail)
	return nil
}

// discover calls poll until this member can start Raft or has been added.
func (j *Journal) discover(poll func() (leader string, reason error)) {
	for {
		leader, err := poll()
		if err == nil {
			break
		}
		if !j.reportWaiting(leader, err) {
			return
		}
		if !j.sleep(j.options.Cluster.Timeout / 4) {
			return
		}
	}
	if j.claimJoin() {
		j.joinOrFail()
	}
}

// reportWaiting publishes why the member is waiting. It returns false if the member has been added
// to a cluster in the meantime.
func (j *Journal) reportWaiting(leader string, reason error) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.joining {
		return false
	}
	if reason != errStarting && reason.Error() != j.waitReason.Error() {
		j.logger.Warn("waiting to join a cluster", "reason", reason)
	}
	j.waitReason = reason
	j.replica.Follow(leader)
	return true
}

// pollPeers queries every other member once. It returns a nil reason if this member may start Raft.
// If a cluster is already running without this member, it also returns the name of that cluster's
// leader.
func (j *Journal) pollPeers() (leader string, reason error) {
	self := j.identity()
	c := j.options.Cluster
	notAdded := fmt.Errorf("its directory is empty; add it with 'lkactor cluster add %[1]s %[2]s' (AddMember), "+
		"or with 'lkactor cluster replace %[1]s %[2]s' (ReplaceMember) if it has lost its disk",
		self.Name, c.Members[self.Name])
	if c.Join {
		return "", notAdded
	}

	initial := []raft.Server{{ID: j.id, Address: j.localAddress()}}
	floor := j.replica.TokenFloor()
	isSelf := func(s raft.Server) bool { return s.ID == j.id }
	agreed := true
	for _, name := range slices.Sorted(maps.Keys(c.Members)) {
		if name == self.Name {
			continue
		}
		address := c.Members[name]
		peer, err := j.probe(raftAddress("", address), c.Timeout)
		switch {
		case err != nil:
			reason = fmt.Errorf("all members must be running for the first start: %w", err)
		case peer.Member.Name != name:
			reason = wrongNameError(name, address, peer)
		case peer.Joined && slices.ContainsFunc(peer.Member.Initial, isSelf):
			return "", j.storeInitial(peer.Member.Initial)
		case peer.Joined:
			return memberName(peer.Leader), notAdded
		case !maps.Equal(peer.Members, c.Members):
			reason = differentListError(name, peer)
		case peer.TokenFloor != floor:
			// Only the first leader's setting would apply to the first tokens (E4).
			reason = fmt.Errorf("member %q has the token floor %s, but this member has %s; give all members the same "+
				"one (--token-floor)", name, formatFloor(peer.TokenFloor), formatFloor(floor))
		default:
			initial = append(initial, raft.Server{ID: peer.Member.ID, Address: raftAddress(peer.Member.ID, address)})
			agreed = agreed && peer.Member.Cluster == self.Cluster
		}
	}
	if reason != nil {
		return "", reason
	}

	slices.SortFunc(initial, func(a, b raft.Server) int { return cmp.Compare(a.ID, b.ID) })
	if err := j.storeInitial(initial); err != nil {
		return "", err
	}
	if !agreed || j.identity().Cluster != self.Cluster {
		return "", errStarting
	}
	return "", nil
}

func wrongNameError(name, address string, peer *handshakeResponse) error {
	return fmt.Errorf("the member at %s is named %q, not %q", address, peer.Member.Name, name)
}

func differentListError(name string, peer *handshakeResponse) error {
	return fmt.Errorf("member %q has a different member list, %v; all need the same one", name, peer.Members)
}

func formatFloor(setting lease.Token) string {
	if setting == machine.AutoTokenFloor {
		return "auto"
	}
	return fmt.Sprint(int64(setting))
}

// logJoined logs when the member first learns of a leader.
func (j *Journal) logJoined() {
	for j.ctx.Err() == nil {
		leader, changed := j.WatchLeader()
		if leader != "" {
			j.logger.Info("joined the cluster", "member", j.Member(), "cluster_id", j.ClusterID(), "leader", leader)
			if floor := j.replica.TokenFloor(); floor > 0 && leader != j.Member() {
				j.logger.Info("only the leader's token floor applies; unless the leader has the same one, "+
					"this one takes effect when this member leads", "token_floor", floor)
			}
			return
		}
		select {
		case <-changed.Done():
		case <-j.ctx.Done():
		}
	}
}
