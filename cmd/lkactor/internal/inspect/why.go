package inspect

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// maxChainIndent limits the indentation of a long wait chain, in levels.
const maxChainIndent = 8

// NewWhy returns the command "lkactor why".
func NewWhy() *cobra.Command {
	var onlySession, onlyLock bool
	cmd := &cobra.Command{
		Use:   "why [SESSION-OR-LOCK]",
		Short: "Find the job that blocks the others",
		Long: `Show the lock that a session is waiting for, its holders, what they are waiting
for, and so on. The argument is a session ID, a session name (--name of
'lkactor run') or a lock name. The output ends with the other sessions that it
blocks, directly or through other sessions. Below the root blocker is the
command that revokes exactly its lease.

Without an argument, list up to 10 root blockers: the sessions that others wait
for and that are not waiting themselves. The one with the LONGEST WAIT behind it
comes first. BLOCKED counts the sessions that wait for its LOCK, directly or
through other sessions. A lock with several holders has one row, which names the
root blocker that has held it the longest.

A job with --wait 0s is refused instead of queued. A second table therefore
lists up to 20 leases that have refused jobs. HELD BY THEN is how long a lease
had been held at its last refusal, and the longest comes first. If that exceeds
the job's usual duration, the job probably hangs.`,
		Example: `  lkactor why
  lkactor why nightly-report
  lkactor why --lock exports/daily --json | jq .blocker`,
		Args: cobra.MaximumNArgs(1),
	}
	cmd.Flags().BoolVar(&onlySession, "session", false, "treat the argument as a session ID or name")
	cmd.Flags().BoolVar(&onlyLock, "lock", false, "treat the argument as a lock name")
	out := cli.NewReporter(cmd)
	return cli.ClientCommand(cmd, func(ctx context.Context, c *client.Client, args []string) error {
		if len(args) == 0 {
			return printOverview(ctx, c, out)
		}
		tree := &waitTree{
			client:   c,
			locks:    make(map[string]cli.APIJSON),
			expanded: make(map[string]bool),
			listed:   make(map[string]bool),
		}
		var denied error // set if the user may not see a lock of this name; it may still name a session
		if onlyLock || !onlySession {
			if err := tree.addLock(ctx, args[0], 0); errors.Is(err, client.ErrPermissionDenied) {
				denied = err
			} else if err != nil {
				return err
			}
		}
		if onlySession || !onlyLock {
			if err := tree.addSessions(ctx, args[0]); err != nil {
				return err
			}
		}
		if tree.text.Len() == 0 {
			return errors.Join(notInUseError(args[0], onlyLock), denied)
		}

		if err := tree.addRefusals(ctx); err != nil {
			return err
		}
		if err := tree.addBlocked(ctx, args[0]); err != nil {
			return err
		}
		text := strings.TrimSuffix(tree.text.String(), "\n")
		if tree.blocker != nil {
			text = fmt.Sprintf("blocked by %s\n%s\n\n%s", tree.blocker, tree.blocker.remedy(), text)
		}
		fields := cli.Fields{"blocker": tree.blocker, "locks": tree.locks, "refusingLeases": tree.refusing}
		return out.Print(fields, "%s", text)
	})
}

// notInUseError returns the error for a name that matches nothing. Its job may have ended.
func notInUseError(name string, isLock bool) error {
	flag := "--client"
	if isLock {
		flag = "--lock"
	}
	return fmt.Errorf("found no open session or lock in use named %q\nFor a job that has ended, run: lkactor explain %s %s",
		name, flag, shellWord(name, "NAME"))
}

// printOverview prints the root blockers, and then the leases that have refused requests.
func printOverview(ctx context.Context, c *client.Client, out *cli.Reporter) error {
	if err := printRootBlockers(ctx, c, out); err != nil {
		return err
	}
	return printRefusingLeases(ctx, c, out)
}

// A waitTree renders part of the wait-for graph as indented text.
type waitTree struct {
	client   *client.Client
	text     bytes.Buffer
	locks    map[string]cli.APIJSON // all locks in the text, by name
	expanded map[string]bool        // locks whose holders are in the text
	listed   map[string]bool        // IDs of the sessions whose waits are in the text
	sessions []string               // IDs of the sessions that the user asked about
	lock     *pb.Lock               // the lock that the user asked about, or nil
	blocker  *blocker               // the first root blocker found, or nil
	refusing []cli.APIJSON          // the refusing leases in the text
}

func (t *waitTree) line(depth int, format string, args ...any) {
	indent := strings.Repeat("  ", min(depth, maxChainIndent))
	fmt.Fprintf(&t.text, indent+format+"\n", args...)
}

// noteLock records that lock is in the text. It keeps an earlier state of the same lock.
func (t *waitTree) noteLock(lock *pb.Lock) {
	if _, ok := t.locks[lock.Name]; !ok {
		t.locks[lock.Name] = cli.APIJSON{Message: lock}
	}
}

// noteBlocker records a root blocker, unless one has been found already.
func (t *waitTree) noteBlocker(b *blocker) {
	if t.blocker == nil {
		t.blocker = b
	}
}

// addSessions adds the wait chain of each matching session, or its locks if it is not waiting.
func (t *waitTree) addSessions(ctx context.Context, idOrName string) error {
	foundNothing := t.text.Len() == 0
	sessions, err := findSessions(ctx, t.client, idOrName, foundNothing)
	if err != nil {
		return err
	}
	for _, s := range sessions {
		t.sessions = append(t.sessions, s.Info.Id)
		if s.WaitingFor != "" {
			if _, err := t.addChain(ctx, s.Info.Id, 0); err != nil {
				return err
			}
			continue
		}
		t.line(0, "%s is not waiting (%s)", cli.SessionLabel(s.Info), cli.SessionDetails(s.Info))
		for _, l := range s.Leases {
			if err := t.addLock(ctx, l.Lock, 1); err != nil {
				return err
			}
		}
	}
	return nil
}

// addLock adds a lock's holders, their wait chains and its queue.
func (t *waitTree) addLock(ctx context.Context, name string, depth int) error {
	lock, err := t.client.GetLock(ctx, name)
	if err != nil {
		return err
	}
	candidates := blockersOf(lock)
	if len(candidates) == 0 {
		return nil // the lock is not in use
	}
	if depth == 0 {
		t.lock = lock
	}
	t.locks[name] = cli.APIJSON{Message: lock}

	name = escape.Terminal(name)
	if lock.MinHold != nil {
		t.line(depth, "%s is %s", name, cli.FormatMinHold(lock.MinHold))
	}
	for _, h := range lock.Holders {
		t.line(depth, "%s is %s", name, cli.FormatHolder(h))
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
		}
	}
	for _, w := range lock.Waiters {
		t.addWaiter(lock, w, depth)
	}
	if depth == 0 && lock.WaiterCount > 0 && len(candidates) > 0 {
		t.noteBlocker(candidates[0])
	}
	return nil
}

// addCircular says why the tree ends at a holder that is waiting (N11).
func (t *waitTree) addCircular(h *pb.Holder, depth int) {
	t.line(depth, "%s is itself waiting behind this queue, so the queue depends on the other holders",
		cli.SessionLabel(h.Session))
}

func (t *waitTree) addWaiter(lock *pb.Lock, w *pb.Waiter, depth int) {
	t.listed[w.Session.Id] = true
	t.line(depth, "%s has waited %v for %s, position %d",
		cli.SessionLabel(w.Session), cli.Rounded(w.WaitedFor), escape.Terminal(lock.Name), w.Position)
}

// addBlocked adds the sessions that wait behind the lock and the sessions of the given name,
// directly or through other sessions, unless they are in the text already.
func (t *waitTree) addBlocked(ctx context.Context, name string) error {
	if len(t.sessions) == 0 && t.lock.GetWaiterCount() == 0 {
		return nil
	}
	contended, err := listLocks(ctx, t.client, "", true)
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

	var lines []string
	for _, lock := range queuesBehind(start, held) {
		t.noteLock(lock)
		for _, w := range lock.Waiters {
			if !t.listed[w.Session.Id] {
				line := fmt.Sprintf("%s has waited %v for %s%s",
					cli.SessionLabel(w.Session), cli.Rounded(w.WaitedFor), escape.Terminal(lock.Name), heldBy(lock))
				lines = append(lines, line)
			}
		}
		if n := int(lock.WaiterCount) - len(lock.Waiters); n > 0 {
			lockName := escape.Terminal(lock.Name)
			lines = append(lines, fmt.Sprintf("(%d more waiters for %s not shown)", n, lockName))
		}
	}
	if len(lines) > 0 {
		t.line(0, "\nalso waiting behind %s:", escape.Terminal(name))
	}
	for _, line := range lines {
		t.line(1, "%s", line)
	}
	return nil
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

// addChain adds what a session is waiting for, and reports whether it is waiting.
func (t *waitTree) addChain(ctx context.Context, sessionID string, depth int) (waiting bool, err error) {
	chain, err := t.client.GetWaitChain(ctx, sessionID)
	if err != nil && !isGone(err) {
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
	if t.expanded[lock.Name] {
		return nil
	}
	t.expanded[lock.Name] = true
	t.noteLock(lock)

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
		t.line(depth+1, "%s is %s", name, cli.FormatHolder(h))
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
			t.noteBlocker(&blocker{lock: lock.Name, holder: h})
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
