package inspect

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// maxChainIndent limits the indentation of a long wait chain, in levels.
const maxChainIndent = 8

// Without --all, these limit the lines of the wait chains and of the sessions behind them.
const (
	maxChainLines   = 40
	maxBlockedLines = 15
)

// A waitTree is the output of "lkactor why NAME": the part of the wait-for graph around a session
// or lock, as indented text. The other why_*.go files each add a part of the text, in the order of
// build.
type waitTree struct {
	waitGraph
	cmd     *cobra.Command // has the flags for suggested commands
	blocker *blocker       // the root blocker, or nil; it is found before any text is added

	text     bytes.Buffer
	locks    map[string]cli.APIJSON // all locks in the text, by name
	expanded map[string]bool        // locks whose holders are in the text
	listed   map[string]bool        // IDs of the sessions whose waits are in the text
	sessions []string               // IDs of the sessions that the user asked about; those in the text come first
	waiting  []string               // IDs of those that are waiting
	requests []cli.APIJSON          // the waiting sessions whose requests are in the text
	lock     *pb.Lock               // the lock that the user asked about, or nil
	refusing []cli.APIJSON          // the refusing leases in the text
	paused   []string               // the paused pools in the text

	all             bool // the text has no limit
	chainLines      int  // including those that were left out
	omittedSessions int
}

func newWaitTree(cmd *cobra.Command, c *client.Client, all bool) *waitTree {
	return &waitTree{
		client:   c,
		chains:   make(map[string]*pb.GetWaitChainResponse),
		cmd:      cmd,
		all:      all,
		locks:    make(map[string]cli.APIJSON),
		expanded: make(map[string]bool),
		listed:   make(map[string]bool),
	}
}

// build adds everything about the lock and the sessions of the given name.
func (t *waitTree) build(ctx context.Context, name string, onlySession, onlyLock bool) error {
	s, err := findSubject(ctx, t.client, name, onlySession, onlyLock)
	if err != nil && !errors.Is(err, client.ErrPermissionDenied) {
		return err
	}
	if s.isEmpty() {
		return errors.Join(notInUseError(t.cmd, name, onlySession, onlyLock), err)
	}
	t.lock = s.lock
	t.blocker, err = t.rootBlocker(ctx, s)
	if err != nil {
		return err
	}

	if s.lock != nil {
		if err := t.addLock(ctx, s.lock, 0); err != nil {
			return err
		}
	}
	if err := t.addSessions(ctx, s.sessions); err != nil {
		return err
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
