package inspect

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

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
	blocked int         // the direct and indirect waiters, or 0 if they were not counted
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
	return cmp.Or(b.holder.GetSession(), b.minHold.GetSession())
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
	verifyAll := slices.ContainsFunc(locks, func(l *pb.Lock) bool { return int(l.WaiterCount) > len(l.Waiters) })
	var roots []*blocker
	for _, b := range rootBlockers(locks) {
		if b.holder != nil && (verifyAll || len(roots) < maxVerifiedRoots) {
			if s, _ := c.GetSession(ctx, b.session().Id); s.GetWaitingFor() == access.Redacted {
				cli.PrintLine(out.Cmd.ErrOrStderr(),
					cli.SessionLabel(s.Info)+" is itself waiting, for a lock outside your prefixes.")
			} else if s.GetWaitingFor() != "" {
				continue
			}
		}
		roots = append(roots, b)
	}
	return cli.Table[*blocker]{
		Header: []string{"BLOCKED", "SESSION", "HOST", "LOCK", "HELD FOR", "ID", "METADATA"},
		Rows: func(b *blocker) [][]string {
			s, held := b.session(), "min-hold"
			if b.holder != nil {
				held = cli.Rounded(b.holder.HeldFor)
			}
			return [][]string{
				{
					fmt.Sprint(b.blocked), cli.Cell(s.Name), cli.HostCell(s), cli.Cell(b.lock), held,
					cli.Cell(s.Id), cli.UserAndMetadata(s),
				},
			}
		},
		Empty: "No session is waiting.",
	}.Print(out, roots)
}

// rootBlockers returns the blockers of the given contended locks that are not themselves waiting
// for one of those locks. They are sorted by the number of sessions blocked, highest first.
func rootBlockers(locks []*pb.Lock) (roots []*blocker) {
	held, waiting := make(map[string][]*pb.Lock), make(map[string]bool) // by session ID
	for _, lock := range locks {
		for _, h := range lock.Holders {
			held[h.Session.Id] = append(held[h.Session.Id], lock)
		}
		for _, w := range lock.Waiters {
			waiting[w.Session.Id] = true
		}
	}
	for _, lock := range locks {
		blocked := 0
		for _, b := range blockersOf(lock) {
			if b.minHold == nil && waiting[b.session().Id] {
				continue
			}
			if blocked == 0 {
				blocked = countBlocked(lock, held, make(map[*pb.Lock]bool))
			}
			b.blocked = blocked
			roots = append(roots, b)
		}
	}
	slices.SortStableFunc(roots, func(a, b *blocker) int { return cmp.Compare(b.blocked, a.blocked) })
	return roots
}

// countBlocked counts the sessions that wait for lock, directly or through other sessions. A
// session waits for only one lock, so visiting each lock once counts each session once.
func countBlocked(lock *pb.Lock, held map[string][]*pb.Lock, seen map[*pb.Lock]bool) int {
	if seen[lock] {
		return 0
	}
	seen[lock] = true
	n := int(lock.WaiterCount)
	for _, w := range lock.Waiters {
		for _, next := range held[w.Session.Id] {
			n += countBlocked(next, held, seen)
		}
	}
	return n
}
