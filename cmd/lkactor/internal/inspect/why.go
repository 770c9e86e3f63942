package inspect

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// maxChainIndent limits the indentation of a long wait chain, in levels.
const maxChainIndent = 8

// Without --all, these limit the lines of the wait chains and of the sessions behind them.
const (
	maxChainLines   = 40
	maxBlockedLines = 15
)

// NewWhy returns the command "lkactor why".
func NewWhy() *cobra.Command {
	var onlySession, onlyLock, all bool
	cmd := &cobra.Command{
		Use:   "why [SESSION-OR-LOCK]",
		Short: "Find the job that blocks the others",
		Long: `Show the lock that a session is waiting for, its holders, what they are waiting
for, and so on. The argument is a session ID, a session name (--name of
'lkactor run') or a lock name. The output ends with the other sessions that it
blocks, directly or through other sessions. Below the root blocker is the
command that revokes exactly its lease. For a waiting job, it also lists the
locks that the job asked for, the busy ones first, and the command that stops
it. Long output is shortened to about 70 lines, unless you add --all or --json.

Without an argument, list up to 10 root blockers: the sessions that others wait
for and that are not waiting themselves. The one with the LONGEST WAIT behind it
comes first. BLOCKED counts the sessions that wait for its LOCK, directly or
through other sessions. A lock with several holders has one row, which names the
root blocker that has held it the longest.

A job with --wait 0s is refused instead of queued. A second table therefore
lists up to 20 leases that have refused jobs. HELD BY THEN is how long a lease
had been held at its last refusal, and the longest comes first. If that exceeds
the job's usual duration, the job probably hangs.

SIZE appears if an admin has resized a pool. A pause is a root blocker of its
own, which 'lkactor pool unset' ends. A last table lists up to 10 paused pools.
If a job waits for a pool whose size is below its limit, the output begins with
that size instead of a holder.`,
		Example: `  lkactor why
  lkactor why nightly-report
  lkactor why --lock exports/daily --json | jq .blocker`,
		Args: cobra.MaximumNArgs(1),
	}
	cmd.Flags().BoolVar(&onlySession, "session", false, "treat the argument as a session ID or name")
	cmd.Flags().BoolVar(&onlyLock, "lock", false, "treat the argument as a lock name")
	cmd.Flags().BoolVar(&all, "all", false, "do not shorten the output for a session or lock")
	out := cli.NewReporter(cmd)
	return cli.ClientCommand(cmd, func(ctx context.Context, c *client.Client, args []string) error {
		if len(args) == 0 {
			return printOverview(ctx, c, out)
		}
		tree := newWaitTree(c, all || out.JSON)
		if err := tree.build(ctx, args[0], onlySession, onlyLock); err != nil {
			return err
		}
		text := strings.TrimSuffix(tree.text.String(), "\n")
		if tree.blocker != nil {
			text = fmt.Sprintf("blocked by %s\n%s\n\n%s", tree.blocker, tree.blocker.remedy(), text)
		}
		fields := cli.Fields{
			"blocker":         tree.blocker,
			"locks":           tree.locks,
			"refusingLeases":  tree.refusing,
			"waitingSessions": tree.requests,
		}
		return out.Print(fields, "%s", text)
	})
}

// notInUseError returns the error for a name that matches nothing. Its job may have ended.
func notInUseError(name string, isSession, isLock bool) error {
	word := cli.ShellWord(name, "NAME")
	var hints string
	if isLock || !isSession {
		hints += "\nFor a lock that is free now, run: lkactor explain --lock " + word
	}
	if isSession || !isLock {
		hints += "\nFor a job that has ended, run: lkactor explain --client " + word
	}
	return fmt.Errorf("found no open session or lock in use named %q%s", name, hints)
}

// printOverview prints the root blockers, the leases that have refused requests, and the pauses.
func printOverview(ctx context.Context, c *client.Client, out *cli.Reporter) error {
	if err := printRootBlockers(ctx, c, out); err != nil {
		return err
	}
	if err := printRefusingLeases(ctx, c, out); err != nil {
		return err
	}
	return printPausedPools(ctx, c, out)
}

// A waitTree renders part of the wait-for graph as indented text. Once the text is full, it sends
// only the requests that it needs to find a root blocker.
type waitTree struct {
	client   *client.Client
	text     bytes.Buffer
	locks    map[string]cli.APIJSON // all locks in the text, by name
	expanded map[string]bool        // locks whose holders are in the text
	listed   map[string]bool        // IDs of the sessions whose waits are in the text
	sessions []string               // IDs of the sessions that the user asked about; those in the text come first
	waiting  []string               // IDs of those that are waiting
	requests []cli.APIJSON          // the waiting sessions whose requests are in the text
	lock     *pb.Lock               // the lock that the user asked about, or nil
	blocker  *blocker               // the first root blocker found, or nil
	refusing []cli.APIJSON          // the refusing leases in the text
	paused   []string               // the paused pools in the text

	all             bool // the text has no limit
	chainLines      int  // including those that were left out
	omittedSessions int
}

func newWaitTree(c *client.Client, all bool) *waitTree {
	return &waitTree{
		client:   c,
		all:      all,
		locks:    make(map[string]cli.APIJSON),
		expanded: make(map[string]bool),
		listed:   make(map[string]bool),
	}
}

// build adds everything about the lock and the sessions of the given name.
func (t *waitTree) build(ctx context.Context, name string, onlySession, onlyLock bool) error {
	var denied error // set if the user may not see a lock of this name; it may still name a session
	if onlyLock || !onlySession {
		if err := t.addLock(ctx, name, 0); errors.Is(err, client.ErrPermissionDenied) {
			denied = err
		} else if err != nil {
			return err
		}
	}
	if onlySession || !onlyLock {
		if err := t.addSessions(ctx, name); err != nil {
			return err
		}
	}
	if t.text.Len() == 0 {
		return errors.Join(notInUseError(name, onlySession, onlyLock), denied)
	}

	t.addOmissions()
	if err := t.addRequests(ctx); err != nil {
		return err
	}
	t.addResumeCommands()
	if err := t.addRefusals(ctx); err != nil {
		return err
	}
	return t.addBlocked(ctx, name)
}

func (t *waitTree) isFull() bool { return !t.all && t.chainLines >= maxChainLines }

// addOmissions says what the wait chains lack.
func (t *waitTree) addOmissions() {
	if n := t.chainLines - maxChainLines; t.isFull() && n > 0 {
		t.addOmission(0, "at least "+english.Plural(n, "more line", "")+" of holders and waits")
	}
	if t.omittedSessions > 0 {
		t.addOmission(0, english.Plural(t.omittedSessions, "more session", "")+" with this name")
	}
}

func (t *waitTree) addOmission(depth int, what string) {
	t.print(depth, "(%s not shown; add --all to see more)", what)
}

// line adds a line to the wait chains, or only counts it if they are full.
func (t *waitTree) line(depth int, format string, args ...any) {
	if !t.isFull() {
		t.print(depth, format, args...)
	}
	t.chainLines++
}

func (t *waitTree) print(depth int, format string, args ...any) {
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
	lock, err := t.client.GetLock(ctx, name)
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

// addCircular says why the tree ends at a holder that is waiting (N11).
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
	chain, err := t.client.GetWaitChain(ctx, sessionID)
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
