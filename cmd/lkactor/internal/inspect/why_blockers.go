package inspect

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A blocker is a holder or a minimum hold that keeps a lock from its waiters.
type blocker struct {
	lock    string
	holder  *pb.Holder  // nil for a minimum hold
	minHold *pb.MinHold // nil for a holder

	root *pb.GetStatsResponse_Blocker // set only in the list of root blockers
}

func blockersOf(lock *pb.Lock) (all []*blocker) {
	if lock.MinHold != nil {
		all = append(all, &blocker{lock: lock.Name, minHold: lock.MinHold})
	}
	for _, h := range lock.Holders {
		if !h.Circular {
			all = append(all, &blocker{lock: lock.Name, holder: h})
		}
	}
	return all
}

func (b *blocker) session() *pb.SessionInfo {
	if b.holder != nil {
		return b.holder.GetSession()
	}
	return b.minHold.GetSession()
}

func (b *blocker) token() int64 {
	if b.holder != nil {
		return b.holder.GetLease().GetToken()
	}
	return b.minHold.GetToken()
}

// remedy says how to end exactly this lease or minimum hold.
func (b *blocker) remedy() string {
	if b.minHold != nil {
		return "to clear it: " + b.revokeCommand(true)
	}
	if b.holder.GetLease().GetRevoked() {
		return "already revoked; if its work has stopped: " + b.revokeCommand(true)
	}
	return "to stop it: " + b.revokeCommand(false)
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
	if b.root != nil {
		object["blocked"] = b.root.Blocked
		object["longestWait"] = cli.APIJSON{Message: b.root.LongestWaitBehind}
		object["holderCount"] = b.root.HolderCount
	}
	return json.Marshal(object)
}

func printRootBlockers(ctx context.Context, c *client.Client, out *cli.Reporter) error {
	resp, err := c.Do(ctx, &pb.Request{Op: &pb.Request_GetStats{GetStats: new(pb.GetStatsRequest)}})
	if err != nil {
		return fmt.Errorf("get stats: %w", err)
	}
	stats := resp.GetGetStats()
	stderr := out.Cmd.ErrOrStderr()
	var roots []*blocker
	for _, root := range stats.Roots {
		b := &blocker{lock: root.Lock, holder: root.Holder, minHold: root.MinHold, root: root}
		if root.WaitingFor != "" {
			cli.PrintLine(stderr, cli.SessionLabel(b.session())+" is itself waiting, for a lock outside your prefixes.")
		}
		roots = append(roots, b)
	}
	empty := "No session is waiting."
	if stats.Truncated {
		cli.PrintLine(stderr, "Too many locks are contended to examine them all. "+
			"If a stuck job is missing, run 'lkactor why' with its name.")
		empty = "No root blocker was found."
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
			if b.root.HolderCount > 1 {
				name += fmt.Sprintf(" +%d", b.root.HolderCount-1)
			}
			return [][]string{{
				fmt.Sprint(b.root.Blocked),
				name,
				cli.HostCell(s),
				cli.Cell(b.lock),
				held,
				cli.Rounded(b.root.LongestWaitBehind),
				cli.Cell(s.Id),
				cli.UserAndMetadata(s),
			}}
		},
		Empty: empty,
	}.Print(out, roots)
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
