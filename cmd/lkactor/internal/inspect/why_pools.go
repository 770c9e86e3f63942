package inspect

import (
	"context"
	"fmt"
	"slices"

	"github.com/dustin/go-humanize/english"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file adds resized and paused pools to "lkactor why". A pause can be the root blocker.

// maxPausedPools limits the paused pools in the overview. "lkactor pool list" has them all.
const maxPausedPools = 10

// printPausedPools prints a table of the paused pools, if there are any. It includes those without
// waiters, because they refuse the jobs that never wait.
func printPausedPools(ctx context.Context, c *client.Client, out *cli.Reporter) error {
	pools, err := cli.ListPools(ctx, c, "")
	if err != nil {
		return err
	}
	pools = slices.DeleteFunc(pools, func(lock *pb.Lock) bool { return !cli.IsPause(lock.Size) })
	if len(pools) == 0 {
		return nil
	}
	shown := pools[:min(len(pools), maxPausedPools)]
	if out.JSON {
		return cli.PoolTable.Print(out, shown)
	}

	if err := out.Print(nil, "\nPaused pools:"); err != nil {
		return err
	}
	if err := cli.PoolTable.Print(out, shown); err != nil {
		return err
	}
	if len(pools) == 1 {
		return out.Print(nil, "an admin can resume it: %s", cli.PoolCommand(out.Cmd, "unset", pools[0].Name))
	}
	advice := "an admin can resume one: " + cli.PoolCommand(out.Cmd, "unset", "LOCK")
	if n := len(pools) - len(shown); n > 0 {
		advice = fmt.Sprintf("%s not shown; to see all, run: %s\n%s",
			english.Plural(n, "more pool", ""), cli.Suggest(out.Cmd, "pool list"), advice)
	}
	return out.Print(nil, "%s", advice)
}

// addSize adds the stored size of lock, if it has one.
func (t *waitTree) addSize(lock *pb.Lock, depth int) {
	if lock.Size == nil {
		return
	}
	change := "resized to " + english.Plural(int(*lock.Size), "slot", "")
	if cli.IsPause(lock.Size) {
		change = "paused"
		t.notePaused(lock.Name)
	}
	t.line(depth, "%s was %s %v ago %s",
		escape.Terminal(lock.Name), change, cli.Age(lock.ResizedAgo, lock.GetSizeMayBeOlder()), describeResize(lock))
}

// notePaused records that the text mentions a paused pool.
func (t *waitTree) notePaused(lock string) {
	if !slices.Contains(t.paused, lock) {
		t.paused = append(t.paused, lock)
	}
}

// pausedRequests returns the paused pools of which s still needs a slot. It leaves out those whose
// slot s has already taken, and keeps while it waits for its other locks.
func pausedRequests(s *pb.Session) (pools []string) {
	for _, l := range s.GetRequested() {
		if cli.IsPause(l.Size) && l.Limit > 0 && l.State != pb.RequestedLock_STATE_KEPT {
			pools = append(pools, l.Lock)
		}
	}
	return pools
}

// addResumeCommands says how to end the pauses in the text. It leaves out that of the root blocker,
// whose remedy is printed first.
func (t *waitTree) addResumeCommands() {
	isRoot := func(lock string) bool { return t.blocker.isPause() && t.blocker.lock == lock }
	others := slices.DeleteFunc(slices.Clone(t.paused), isRoot)
	for i, lock := range others {
		if i == maxPausedPools && !t.all {
			t.addOmission(0, english.Plural(len(others)-i, "more paused pool", ""))
			break
		}
		t.print(0, "an admin can resume %s: %s", escape.Terminal(lock), cli.PoolCommand(t.cmd, "unset", lock))
	}
}
