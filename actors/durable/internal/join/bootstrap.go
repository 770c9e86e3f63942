package join

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/durable/internal/peer"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/machine"
)

// maxClockSkew is how far the founders' clocks may differ if the token floor comes from the clock.
// If that floor lay in the future, a later restore would take a lower floor from a correct clock
// (E4).
const maxClockSkew = time.Minute

// In a new cluster, each member polls the others until it knows all their IDs, and stores that
// list. It starts Raft once all the others have stored the same list, or one of them has started
// with a list that includes it.

// discover queries every other member once. It returns nil if this member is a founder and may
// start Raft, and otherwise the reason for waiting.
func (j *Joiner) discover(ctx context.Context, dialer *peer.Dialer) (reason error) {
	notAdded := fmt.Errorf("its directory is empty; add it with 'lkactor cluster add %[1]s %[2]s' (AddMember), "+
		"or with 'lkactor cluster replace %[1]s %[2]s' (ReplaceMember) if it has lost its disk",
		j.self.Name, j.self.Address)
	if j.config.AwaitInvitation {
		return notAdded
	}

	isSelf := func(m member.Member) bool { return m.ID == j.self.ID }
	founders := []member.Member{j.self}
	var clusters []uuid.UUID // as the others have stored them
	for _, other := range j.others() {
		sent := j.config.Now()
		report, err := Probe(ctx, dialer, other)
		_, wrongName := errors.AsType[*WrongNameError](err)
		switch {
		case wrongName:
			reason = err
		case err != nil:
			reason = fmt.Errorf("all members must be running for the first start: %w", err)
		case report.Joined && slices.ContainsFunc(report.Identity.Founders, isSelf):
			return j.setFounders(report.Identity.Founders, true)
		case report.Joined:
			return notAdded
		case !maps.Equal(report.Listed, j.config.Listed):
			reason = differentListError(report)
		case report.TokenFloor != j.config.TokenFloor:
			// Any member may become the first leader, and only its floor would apply to the first
			// tokens. They could then be below the floor that another member was given (E4).
			reason = fmt.Errorf("member %q has the token floor %s, but this member has %s; give all members the same "+
				"one (--token-floor)", other.Name, formatFloor(report.TokenFloor), formatFloor(j.config.TokenFloor))
		case report.TokenFloor == machine.AutoTokenFloor && report.Time.Sub(sent).Abs() > maxClockSkew:
			reason = fmt.Errorf("the clock of member %q says %s, but this member's says %s; set the clocks, because "+
				"the token floor auto comes from them", other.Name, formatTime(report.Time), formatTime(sent))
		default:
			other.ID = report.Identity.ID
			other.Voter = true
			founders = append(founders, other)
			clusters = append(clusters, report.Identity.Cluster)
		}
	}
	if reason != nil {
		return reason
	}

	slices.SortFunc(founders, func(a, b member.Member) int { return cmp.Compare(a.ID, b.ID) })
	cluster := clusterID(founders)
	agreed := !slices.ContainsFunc(clusters, func(stored uuid.UUID) bool { return stored != cluster })
	if err := j.setFounders(founders, agreed); err != nil || agreed {
		return err
	}
	return errStarting
}

// setFounders stores the founders of this member's cluster. Unless final is set, they can change.
func (j *Joiner) setFounders(founders []member.Member, final bool) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := j.setCluster(clusterID(founders), founders); err != nil {
		return err
	}
	j.final = j.final || final
	return nil
}

// clusterID derives the ID of a new cluster from the random IDs of its founders.
func clusterID(founders []member.Member) uuid.UUID {
	var list []byte
	for _, m := range founders {
		list = fmt.Appendln(list, m.ID, m.Name, m.Address)
	}
	return uuid.NewSHA1(uuid.Nil, list)
}

func differentListError(report *Report) error {
	var list []string
	for _, name := range slices.Sorted(maps.Keys(report.Listed)) {
		list = append(list, name+"="+report.Listed[name])
	}
	return fmt.Errorf("member %q has a different member list, %s; all need the same one",
		report.Identity.Name, strings.Join(list, ","))
}

func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }

func formatFloor(setting lease.Token) string {
	if setting == machine.AutoTokenFloor {
		return "auto"
	}
	return fmt.Sprint(int64(setting))
}
