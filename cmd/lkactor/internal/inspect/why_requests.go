package inspect

import (
	"context"
	"fmt"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file adds to "lkactor why NAME" the locks that a waiting job has asked for. A set is queued
// at only one of its locks at a time.

// maxRequestedLines limits the locks that are listed for a request without --all.
const maxRequestedLines = 10

// requestedStates are the states of a requested lock, in the order in which they are listed. A busy
// lock is not available to the job, a kept one is already held by it while it waits for the others,
// and a free one could be granted now.
var requestedStates = []struct {
	state pb.RequestedLock_State
	name  string
}{
	{pb.RequestedLock_STATE_BUSY, "busy"},
	{pb.RequestedLock_STATE_KEPT, "kept"},
	{pb.RequestedLock_STATE_FREE, "free"},
}

// addRequests adds what the waiting sessions have asked for, and how to stop them unless they wait
// for an admin to resize a pool. Without --all, it does that only for the first.
func (t *waitTree) addRequests(ctx context.Context) error {
	for i, id := range t.waiting {
		s, err := admin.New(t.client).GetSession(ctx, id) // a list of sessions lacks their requests
		if err != nil && !cli.IsGone(err) {
			return err
		}
		if s.GetWaitingFor() == "" {
			continue
		}
		t.requests = append(t.requests, cli.APIJSON{Message: s})
		for _, pool := range pausedRequests(s) {
			t.notePaused(pool)
		}
		if s.RequestedCount > 1 || !t.blocker.needsResize() {
			t.print(0, "")
		}
		if s.RequestedCount > 1 {
			t.addRequestedLocks(s)
		}
		if !t.blocker.needsResize() {
			t.print(0, "to stop the waiting job %s: %s",
				cli.SessionLabel(s.Info), cli.Suggest(t.cmd, "revoke", "--session", cli.ShellWord(id, "SESSION")))
		}

		if rest := len(t.waiting) - i - 1; !t.all && rest > 0 {
			t.addOmission(0, english.Plural(rest, "more request", ""))
			break
		}
	}
	return nil
}

// addRequestedLocks lists the locks of a request that names several (N15). The busy ones come
// first, because they are what the job is waiting for and a long list is cut off.
func (t *waitTree) addRequestedLocks(s *pb.Session) {
	var totals, lines []string
	for _, group := range requestedStates {
		before := len(lines)
		for _, l := range s.Requested {
			if l.State == group.state {
				lines = append(lines, group.name+"  "+describeRequested(l))
			}
		}
		if n := len(lines) - before; n > 0 {
			totals = append(totals, fmt.Sprintf("%d %s", n, group.name))
		}
	}
	if n := int(s.RequestedCount) - len(s.Requested); n > 0 {
		totals = append(totals, fmt.Sprintf("%d outside your prefixes", n))
	}

	t.print(0, "%s asked for %d locks: %s", cli.SessionLabel(s.Info), s.RequestedCount, strings.Join(totals, ", "))
	for i, line := range lines {
		if i == maxRequestedLines && !t.all {
			t.addOmission(1, english.Plural(len(lines)-i, "more lock", ""))
			break
		}
		t.print(1, "%s", line)
	}
}

func describeRequested(l *pb.RequestedLock) string {
	name := escape.Terminal(l.Lock)
	switch {
	case l.Limit > 0:
		return fmt.Sprintf("%s (limit %d%s)", name, l.Limit, cli.SizeClause(l.Size))
	case l.Mode == pb.Mode_MODE_SHARED:
		return name + " (shared)"
	}
	return name
}
