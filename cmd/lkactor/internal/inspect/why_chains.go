package inspect

import (
	"context"
	"fmt"
	"slices"

	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file follows the wait-for graph for "lkactor why", from a session or lock to its root
// blocker. It adds a line to the waitTree for each holder and waiter on the way. Once the tree is
// full, it goes on only as far as needed to find that blocker.

// addSessions adds the wait chain of each matching session, or its locks if it is not waiting.
func (t *waitTree) addSessions(ctx context.Context, idOrName string) error {
	foundNothing := t.text.Len() == 0
	sessions, err := cli.FindSessions(ctx, t.client, idOrName, foundNothing)
	if err != nil {
		return err
	}
	if len(sessions) > maxChainLines/2 {
		// They may not all fit, and the user wants to know about those that wait.
		isWaiting := func(s *pb.Session) bool { return s.WaitingFor != "" }
		others := slices.DeleteFunc(slices.Clone(sessions), isWaiting)
		sessions = slices.DeleteFunc(sessions, func(s *pb.Session) bool { return !isWaiting(s) })
		sessions = append(sessions, others...)
	}
	for _, s := range sessions {
		t.sessions = append(t.sessions, s.Info.Id)
		if s.WaitingFor != "" {
			t.waiting = append(t.waiting, s.Info.Id)
		}
		if t.isFull() {
			t.omittedSessions++
			if t.blocker != nil || s.WaitingFor == "" {
				continue
			}
		}
		if s.WaitingFor != "" {
			if _, err := t.addChain(ctx, s.Info.Id, 0); err != nil {
				return err
			}
			continue
		}
		t.line(0, "%s is not waiting (%s)", cli.SessionLabel(s.Info), cli.SessionDetails(s.Info))
		for _, l := range s.Leases {
			if t.isFull() {
				t.chainLines++
				continue
			}
			if err := t.addLock(ctx, l.Lock, 1); err != nil {
				return err
			}
		}
	}
	return nil
}

// addLock adds a lock's holders, their wait chains and its queue.
func (t *waitTree) addLock(ctx context.Context, name string, depth int) error {
	lock, err := admin.New(t.client).GetLock(ctx, name)
	if err != nil {
		return err
	}
	candidates := blockersOf(lock)
	if len(candidates) == 0 && lock.Size == nil {
		return nil // the lock is not in use
	}
	if depth == 0 {
		t.lock = lock
		if len(lock.Waiters) > 0 {
			t.notePauseAsBlocker(lock, lock.Waiters[0])
		}
	}
	t.locks[name] = cli.APIJSON{Message: lock}

	t.addSize(lock, depth)
	name = escape.Terminal(name)
	if lock.MinHold != nil {
		t.line(depth, "%s is %s", name, cli.FormatMinHold(lock.MinHold))
	}
	foundRoot := false
	for _, h := range lock.Holders {
		omitted := t.isFull()
		t.line(depth, "%s is %s", name, cli.FormatHolder(h))
		if omitted && (foundRoot || t.blocker != nil) {
			continue
		}
		if h.Circular {
			t.addCircular(h, depth+1)
			continue
		}
		waiting, err := t.addChain(ctx, h.Session.Id, depth+1)
		if err != nil {
			return err
		}
		if waiting {
			candidates = slices.DeleteFunc(candidates, func(b *blocker) bool { return b.holder == h })
		} else {
			foundRoot = true
		}
	}
	for _, w := range lock.Waiters {
		if t.isFull() {
			break // addBlocked reports the others
		}
		t.addWaiter(lock, w, depth)
	}
	if depth == 0 && lock.WaiterCount > 0 && len(candidates) > 0 {
		if len(lock.Waiters) > 0 {
			candidates[0].noteLowerSize(lock, lock.Waiters[0])
		}
		t.noteBlocker(candidates[0])
	}
	return nil
}

// addCircular says why the tree ends at a holder that is waiting. The holder of a semaphore's slot
// can wait, directly or through others, for that semaphore's own queue. That is no deadlock while
// another holder can free a slot (N11), but following it would lead in a circle.
func (t *waitTree) addCircular(h *pb.Holder, depth int) {
	t.line(depth, "%s is itself waiting behind this queue, so the queue depends on the other holders",
		cli.SessionLabel(h.Session))
}

func (t *waitTree) addWaiter(lock *pb.Lock, w *pb.Waiter, depth int) {
	if !t.isFull() {
		t.listed[w.Session.Id] = true
	}
	t.line(depth, "%s, position %d", describeWait(lock, w), w.Position)
}

func describeWait(lock *pb.Lock, w *pb.Waiter) string {
	awaited := escape.Terminal(lock.Name)
	if w.SetSize > 0 {
		awaited = fmt.Sprintf("%d locks, now for %s", w.SetSize, awaited)
	}
	return fmt.Sprintf("%s has waited %v for %s", cli.SessionLabel(w.Session), cli.Rounded(w.WaitedFor), awaited)
}

// addChain adds what a session is waiting for, and reports whether it is waiting.
func (t *waitTree) addChain(ctx context.Context, sessionID string, depth int) (waiting bool, err error) {
	chain, err := admin.New(t.client).GetWaitChain(ctx, sessionID)
	if err != nil && !cli.IsGone(err) {
		return false, err
	}
	if len(chain.GetLinks()) == 0 {
		return false, nil
	}
	return true, t.addLink(ctx, chain, chain.Links[0], depth)
}

func (t *waitTree) addLink(
	ctx context.Context, chain *pb.GetWaitChainResponse, link *pb.GetWaitChainResponse_Link, depth int,
) error {
	lock := link.Lock
	name := escape.Terminal(link.Lock.Name)
	if link.Waiter.Position == 0 { // redacted
		t.line(depth, "%s is waiting for a lock outside your prefixes", cli.SessionLabel(link.Waiter.Session))
		return nil
	}
	t.addWaiter(lock, link.Waiter, depth)
	t.notePauseAsBlocker(lock, link.Waiter)
	if t.expanded[lock.Name] {
		return nil
	}
	t.expanded[lock.Name] = true
	t.noteLock(lock)
	t.addSize(lock, depth+1)

	// A shared request that is compatible with the holders is blocked by the exclusive requests
	// ahead of it in the queue (Q1).
	if link.Waiter.Mode == pb.Mode_MODE_SHARED {
		for _, w := range lock.Waiters {
			if w.Position < link.Waiter.Position && w.Mode != pb.Mode_MODE_SHARED {
				t.addWaiter(lock, w, depth+1)
			}
		}
	}
	if lock.MinHold != nil {
		t.line(depth+1, "%s is %s", name, cli.FormatMinHold(lock.MinHold))
		t.noteBlocker(blockersOf(lock)[0])
	}
	for _, h := range lock.Holders {
		omitted := t.isFull()
		t.line(depth+1, "%s is %s", name, cli.FormatHolder(h))
		if omitted && t.blocker != nil {
			continue
		}
		next := slices.IndexFunc(chain.Links, func(l *pb.GetWaitChainResponse_Link) bool {
			return l.Waiter.Session.Id == h.Session.Id
		})
		var err error
		switch {
		case h.Circular:
			t.addCircular(h, depth+2)
		case next >= 0:
			err = t.addLink(ctx, chain, chain.Links[next], depth+2)
		case slices.Contains(chain.ContinuesAt, h.Session.Id):
			_, err = t.addChain(ctx, h.Session.Id, depth+2)
		default:
			b := &blocker{lock: lock.Name, size: lock.Size, holder: h}
			b.noteLowerSize(lock, link.Waiter)
			t.noteBlocker(b)
		}
		if err != nil {
			return err
		}
	}
	if n := int(lock.HolderCount) - len(lock.Holders); n > 0 {
		t.line(depth+1, "(%d more of its holders not shown)", n)
	}
	return nil
}
