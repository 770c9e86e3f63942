package inspect

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// maxVerifiedRoots limits how many root blockers are verified with an extra call. A session that
// appears to be a root blocker may be waiting for a lock that the user cannot see.
const maxVerifiedRoots = 20

// A blocker is a holder or a minimum hold that keeps a lock from its waiters.
type blocker struct {
	lock    string
	holder  *pb.Holder  // nil for a minimum hold
	minHold *pb.MinHold // nil for a holder

	// The remaining fields are set only in the list of root blockers.
	holders     int           // of the lock
	blocked     int           // the direct and indirect waiters
	longestWait time.Duration // among those waiters
}

func blockersOf(lock *pb.Lock) (all []*blocker) {
	if lock.MinHold != nil {
		all = append(all, &blocker{lock: lock.Name, minHold: lock.MinHold})
	}
	for _, h := range lock.Holders {
		all = append(all, &blocker{lock: lock.Name, holder: h})
	}
	return all
}

func (b *blocker) session() *pb.SessionInfo {
	if b.holder != nil {
		return b.holder.GetSession()
	}
	return b.minHold.GetSession()
}

func (b *blocker) String() string {
	if b.minHold != nil {
		return "the minimum hold on " + escape.Terminal(b.lock)
	}
	s := b.session()
	return fmt.Sprintf("%s, which holds %s (%s)", cli.SessionLabel(s), escape.Terminal(b.lock), cli.SessionDetails(s))
}

func (b *blocker) MarshalJSON() ([]byte, error) {
	object := cli.Fields{"lock": b.lock, "session": cli.APIJSON{Message: b.session()}, "minHold": b.minHold != nil}
	if b.blocked > 0 {
		object["blocked"] = b.blocked
		object["longestWait"] = cli.APIJSON{Message: durationpb.New(b.longestWait)}
		object["holderCount"] = b.holders
	}
	return json.Marshal(object)
}

func printRootBlockers(ctx context.Context, c *client.Client, out *cli.Reporter) error {
	locks, err := listLocks(ctx, c, "", true)
	if err != nil {
		return err
	}
	// If the service truncated a queue, any holder may be among the omitted waiters, so all of them
	// must be verified.
	verifyAll := slices.ContainsFunc(locks, func(l *pb.Lock) bool {
		return int(l.WaiterCount) > len(l.Waiters)
	})
	var roots []*blocker
	for _, b := range rootBlockers(locks) {
		if len(roots) > 0 && roots[len(roots)-1].lock == b.lock {
			continue // the lock already has its row
		}
		if b.holder != nil && (verifyAll || len(roots) < maxVerifiedRoots) {
			s, _ := c.GetSession(ctx, b.session().Id)
			if s.GetWaitingFor() == access.Redacted {
				cli.PrintLine(out.Cmd.ErrOrStderr(),
					cli.SessionLabel(s.Info)+" is itself waiting, for a lock outside your prefixes.")
			} else if s.GetWaitingFor() != "" {
				continue
			}
		}
		roots = append(roots, b)
	}

	return cli.Table[*blocker]{
		Header: []string{"BLOCKED", "SESSION", "HOST", "LOCK", "HELD FOR", "LONGEST WAIT", "ID", "METADATA"},
		Rows: func(b *blocker) [][]string {
			s := b.session()
			held := "min-hold"
			if b.holder != nil {
				held = cli.Rounded(b.holder.HeldFor)
			}
			name := cli.Cell(s.Name)
			if b.holders > 1 {
				name += fmt.Sprintf(" +%d", b.holders-1)
			}
			return [][]string{{
				fmt.Sprint(b.blocked),
				name,
				cli.HostCell(s),
				cli.Cell(b.lock),
				held,
				cli.Rounded(durationpb.New(b.longestWait)),
				cli.Cell(s.Id),
				cli.UserAndMetadata(s),
			}}
		},
		Empty: "No session is waiting.",
	}.Print(out, roots)
}

// rootBlockers returns the blockers of the given contended locks that are not themselves waiting
// for one of those locks. They are sorted by the longest wait behind their lock, longest first.
// The blockers of one lock are adjacent, in token order.
func rootBlockers(locks []*pb.Lock) (roots []*blocker) {
	held := locksByHolder(locks)
	waiting := make(map[string]bool) // by session ID
	for _, lock := range locks {
		for _, w := range lock.Waiters {
			waiting[w.Session.Id] = true
		}
	}
	for _, lock := range locks {
		candidates := slices.DeleteFunc(blockersOf(lock), func(b *blocker) bool {
			return b.minHold == nil && waiting[b.session().Id]
		})
		if len(candidates) == 0 {
			continue
		}
		blocked, longestWait := measureQueues(queuesBehind([]*pb.Lock{lock}, held))
		for _, b := range candidates {
			b.holders = int(lock.HolderCount)
			b.blocked = blocked
			b.longestWait = longestWait
		}
		roots = append(roots, candidates...)
	}
	slices.SortStableFunc(roots, func(a, b *blocker) int {
		return cmp.Or(cmp.Compare(b.longestWait, a.longestWait), cmp.Compare(b.blocked, a.blocked))
	})
	return roots
}

// locksByHolder indexes locks by the session IDs of their holders.
func locksByHolder(locks []*pb.Lock) map[string][]*pb.Lock {
	held := make(map[string][]*pb.Lock)
	for _, lock := range locks {
		for _, h := range lock.Holders {
			held[h.Session.Id] = append(held[h.Session.Id], lock)
		}
	}
	return held
}

// queuesBehind returns the given locks, the locks that their waiters hold, and so on, each once.
func queuesBehind(start []*pb.Lock, held map[string][]*pb.Lock) (found []*pb.Lock) {
	seen := make(map[string]bool)
	for pending := slices.Clone(start); len(pending) > 0; pending = pending[1:] {
		lock := pending[0]
		if seen[lock.Name] {
			continue
		}
		seen[lock.Name] = true
		found = append(found, lock)
		for _, w := range lock.Waiters {
			pending = append(pending, held[w.Session.Id]...)
		}
	}
	return found
}

// measureQueues returns the number of sessions that wait for locks, and their longest wait. A
// session waits for only one lock, so none is counted twice.
func measureQueues(locks []*pb.Lock) (waiters int, longestWait time.Duration) {
	for _, lock := range locks {
		waiters += int(lock.WaiterCount)
		if len(lock.Waiters) > 0 {
			longestWait = max(longestWait, lock.Waiters[0].WaitedFor.AsDuration())
		}
	}
	return waiters, longestWait
}
