package inspect

import (
	"context"
	"fmt"
	"slices"

	"github.com/dustin/go-humanize/english"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file writes the last part of "lkactor why NAME": the sessions that NAME holds up. The
// earlier parts, which say what NAME itself waits for, are already in the waitTree's text.

// addBlocked adds the sessions that wait behind the lock and the sessions of the given name,
// directly or through other sessions, unless they are in the text already.
func (t *waitTree) addBlocked(ctx context.Context, name string) error {
	if len(t.sessions) == 0 && t.lock.GetWaiterCount() == 0 {
		return nil
	}
	contended, err := cli.ListLocks(ctx, t.client, "", true)
	if err != nil {
		return err
	}
	held := locksByHolder(contended)
	var start []*pb.Lock
	if t.lock != nil {
		start = append(start, t.lock)
	}
	for _, id := range t.sessions {
		start = append(start, held[id]...)
	}

	lines, omitted := t.describeBlocked(queuesBehind(start, held))
	if len(lines) > 0 {
		t.print(0, "\nalso waiting behind %s:", escape.Terminal(name))
	}
	for _, line := range lines {
		t.print(1, "%s", line)
	}
	if omitted > 0 {
		t.addOmission(1, english.Plural(omitted, "more waiting session", ""))
	}
	return nil
}

// describeBlocked returns lines for the waiters of locks that are not in the text, and the number
// of those waiters for which it has no room.
func (t *waitTree) describeBlocked(locks []*pb.Lock) (lines []string, omitted int) {
	add := func(waiters int, format string, args ...any) {
		if t.all || len(lines) < maxBlockedLines {
			lines = append(lines, fmt.Sprintf(format, args...))
		} else {
			omitted += waiters
		}
	}
	for _, lock := range locks {
		t.noteLock(lock)
		name := escape.Terminal(lock.Name)
		for _, w := range lock.Waiters {
			if !t.listed[w.Session.Id] {
				add(1, "%s%s%s", describeWait(lock, w), heldBy(lock), cli.SizeClause(lock.Size))
			}
		}
		if n := int(lock.WaiterCount) - len(lock.Waiters); n > 0 {
			add(n, "(%d more waiters for %s not shown)", n, name)
		}
	}
	return lines, omitted
}

// heldBy returns a clause that names the first holder of lock and counts the others.
func heldBy(lock *pb.Lock) string {
	if len(lock.Holders) == 0 {
		return ""
	}
	clause := ", held by " + cli.SessionLabel(lock.Holders[0].Session)
	if lock.HolderCount > 1 {
		clause += fmt.Sprintf(" and %d more", lock.HolderCount-1)
	}
	return clause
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

// userOf returns the user of a session that is a listed holder of lock.
func userOf(sessionID string, lock *pb.Lock) string {
	i := slices.IndexFunc(lock.Holders, func(h *pb.Holder) bool { return h.Session.Id == sessionID })
	return lock.Holders[i].Session.User
}

// queuesBehind returns the given locks, the locks that their waiters or the parents of those hold,
// and so on, each once.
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
			for _, parent := range pb.Parents(w.Session.Metadata) {
				if locks := held[parent]; len(locks) > 0 && userOf(parent, locks[0]) == w.Session.User {
					pending = append(pending, locks...)
				}
			}
		}
	}
	return found
}
