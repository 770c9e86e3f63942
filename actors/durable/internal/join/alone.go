package join

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/leasekeeper/lkactor/actors/durable/internal/peer"
)

// A single server, a restored backup and a cluster that has shrunk all hold a one-member cluster,
// which needs no other member's vote. If it is started with a list of other members, they may be
// granting the same locks. It therefore starts Raft only after each has confirmed that it is not.
//
// A removed member need not respond, because its name can never return to this cluster. It is still
// asked, in case it has since become part of another one.

// confirmAlone queries every other listed member once. It returns nil if this member may start
// Raft, and otherwise the reason for waiting.
func (j *Joiner) confirmAlone(ctx context.Context, dialer *peer.Dialer) error {
	dir := j.config.Store.Dir()
	var silent, causes []string
	for _, other := range j.others() {
		report, err := Probe(ctx, dialer, other)
		if _, wrongName := errors.AsType[*WrongNameError](err); err != nil && !wrongName {
			if !j.members.IsRemovedName(other.Name) {
				silent = append(silent, other.Name)
				causes = append(causes, err.Error())
			}
			continue
		}
		if err == nil {
			err = j.checkPeerOfLoneMember(report)
		}
		if err != nil {
			return fmt.Errorf("%s holds a one-member cluster, but %w", dir, err)
		}
	}
	if len(silent) == 0 {
		return nil
	}
	return fmt.Errorf("%s holds a one-member cluster, and waits for %s to confirm that they hold no other; "+
		"start them, or if they are gone for good, start this member without a list (no --cluster flags or "+
		"LKACTOR_CLUSTER variables) to serve at once: %s",
		dir, strings.Join(silent, ", "), strings.Join(causes, "; "))
}

// checkPeerOfLoneMember returns an error if a listed member could grant locks without this one.
func (j *Joiner) checkPeerOfLoneMember(other *Report) error {
	if !other.Joined {
		// A new cluster needs all the members that it lists. With --join, a member lists only
		// itself.
		formsItsOwn := len(other.Listed) > 1 && other.Listed[j.self.Name] == ""
		if formsItsOwn {
			return differentListError(other)
		}
		return nil
	}
	if other.Identity.Cluster != j.Report().Identity.Cluster {
		return fmt.Errorf("member %q holds another one, %v; decide which is current, and restart the members of the "+
			"other on new directories, keeping the old ones", other.Identity.Name, other.Identity.Cluster)
	}
	// A removed member has nothing that this one lacks, but may still name a former leader.
	hasOtherLeader := other.Leader != 0 && other.Leader != j.self.ID && !j.members.IsRemoved(other.Leader)
	isAhead := other.Applied > j.stored.Index || other.Stored.Compare(j.stored) > 0
	if hasOtherLeader || isAhead {
		return fmt.Errorf("member %q has a later state of it, so this is an old copy; restart this member on a new "+
			"directory, keep the old one, and use 'lkactor cluster replace' (ReplaceMember)", other.Identity.Name)
	}
	return nil
}
