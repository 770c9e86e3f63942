package inspect

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

var errSize = fmt.Errorf("the size must be a whole number from 0, which pauses the pool, to %d", uint32(math.MaxUint32))

// NewPool returns the command "lkactor pool".
func NewPool() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "pool",
		Short: "Resize or pause a pool while its jobs run",
		Long: `A pool is a lock that jobs take with a limit, as in --semaphore db/pool=8. An
admin can store a size that replaces this limit, also for the jobs that are
already waiting. The size 0 pauses the pool.`,
		Example: `  lkactor pool set db/pool 2
  lkactor pool list
  lkactor pool unset db/pool`,
		Args: cli.ExactArgs(0, "the subcommand set, unset or list"),
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newPoolSet(), newPoolUnset(), newPoolList())
	return cmd
}

func newPoolSet() *cobra.Command {
	var size uint32
	cmd := &cobra.Command{
		Use:   "set LOCK SIZE",
		Short: "Replace the limit that the jobs of a pool name",
		Long: `Let SIZE jobs hold a pool at once, whatever limit they name. The size 0 pauses
the pool. The size stays until 'lkactor pool unset', also across restarts of a
server with a data directory. This requires the admin role on the lock.

Running jobs go on, even if there are now too many. But if they wait for locks
that the pool's waiters hold, a lower size can cause a deadlock, whose victims
are aborted. Waiting jobs that hold other locks keep them during a pause.

A size above the jobs' limit gives them higher slots than they expect. Do not
raise a pool whose slots stand for something, such as the GPUs of a machine.`,
		Example: `  lkactor pool set db/pool 2
  lkactor pool set db/pool 0`,
		Args: cobra.MatchAll(cli.ExactArgs(2, "a lock and a size"), func(_ *cobra.Command, args []string) error {
			n, err := strconv.ParseUint(args[1], 10, 32)
			if err != nil {
				return fmt.Errorf("%w, got %q", errSize, args[1])
			}
			size = uint32(n)
			return nil
		}),
	}
	cmd.SetFlagErrorFunc(explainNegativeSize)
	force := cmd.Flags().Bool("force", false, "accept a lock that no job has used as a pool")
	out := cli.NewReporter(cmd)
	return cli.ClientCommand(cmd, func(ctx context.Context, c *client.Client, args []string) error {
		result, err := c.SetPoolSize(ctx, args[0], int(size), *force)
		if errors.Is(err, client.ErrNotPool) {
			return fmt.Errorf("%w\nIf the name is right and its jobs come later, add --force", err)
		}
		if err != nil {
			return resizeError(err)
		}
		return printResize(out, args[0], &size, result)
	})
}

// explainNegativeSize replaces the error for a negative number, which the parser takes for a flag.
func explainNegativeSize(_ *cobra.Command, err error) error {
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok {
		return err
	}
	word := "-" + unknown.GetSpecifiedShortnames()
	if _, notNumber := strconv.ParseFloat(word, 64); notNumber != nil {
		return err
	}
	return fmt.Errorf("%w, got %q", errSize, word)
}

func newPoolUnset() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "unset LOCK",
		Short: "Let the jobs' own limit apply again",
		Long: `Remove the size of a pool, which also ends a pause. The limit that the jobs name
applies again, and not an earlier size. If that limit is below the size, this
lowers the pool as 'lkactor pool set' would.`,
		Example: "  lkactor pool unset db/pool",
		Args:    cli.ExactArgs(1, "one lock"),
	}
	out := cli.NewReporter(cmd)
	return cli.ClientCommand(cmd, func(ctx context.Context, c *client.Client, args []string) error {
		result, err := c.UnsetPoolSize(ctx, args[0])
		if err != nil {
			return resizeError(err)
		}
		return printResize(out, args[0], nil, result)
	})
}

// resizeError adds advice to an unknown outcome. A blind repeat could undo another admin's change.
func resizeError(err error) error {
	if errors.Is(err, client.ErrOutcomeUnknown) {
		return fmt.Errorf("%w\nThe size may have changed; check 'lkactor pool list' before you try again", err)
	}
	return err
}

// printResize reports that a pool now has the given size, or none if that is nil.
func printResize(out *cli.Reporter, lock string, size *uint32, r *client.ResizeResult) error {
	if size != nil && r.Limit > 0 && *size > r.Limit {
		cli.PrintLine(out.Cmd.ErrOrStderr(), fmt.Sprintf(
			"lkactor: warning: the jobs name the limit %d and expect slots up to %d, but will get slots up to %d; "+
				"if a slot stands for something, such as a GPU, lower the size now", r.Limit, r.Limit-1, *size-1))
	}

	lines := []string{fmt.Sprintf("The size of %s was %s, and is now %s. Jobs: %d holding, %d waiting.",
		escape.Terminal(lock), sizeInForce(r.PreviousSize, r.Limit), sizeInForce(size, r.Limit),
		r.HolderCount, r.WaiterCount)}
	slots := r.Limit
	if size != nil {
		slots = *size
	}
	if slots > 0 && r.HolderCount > slots {
		lines = append(lines, fmt.Sprintf("The running jobs go on, and the next starts when %d of them have ended.",
			r.HolderCount-slots+1))
	}
	if r.VictimCount > 0 {
		lines = append(lines, fmt.Sprintf("The change caused a deadlock, and aborted %s; see 'lkactor explain --problems'.",
			english.Plural(int(r.VictimCount), "waiting job", "")))
	}
	if isPause(size) {
		lines = append(lines, "To resume it: "+unsetCommand(lock))
	}
	fields := cli.Fields{
		"lock":         lock,
		"size":         size,
		"previousSize": r.PreviousSize,
		"limit":        r.Limit,
		"holderCount":  r.HolderCount,
		"waiterCount":  r.WaiterCount,
		"victimCount":  r.VictimCount,
	}
	return out.Print(fields, "%s", strings.Join(lines, "\n"))
}

// sizeInForce describes the stored size of a pool, or else the limit of its jobs, which is 0 if it
// is not known.
func sizeInForce(size *uint32, limit uint32) string {
	switch {
	case isPause(size):
		return "0 (paused)"
	case size != nil:
		return fmt.Sprint(*size)
	case limit == 0:
		return "the jobs' limit"
	}
	return fmt.Sprintf("%d (the jobs' limit)", limit)
}

func newPoolList() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list [PREFIX]",
		Short: "List the pools that are resized or paused",
		Long: `List the pools that start with PREFIX and have a stored size. LIMIT is the limit
that their jobs name, which applies again after 'lkactor pool unset'. For the
other pools, see 'lkactor locks'.`,
		Example: `  lkactor pool list
  lkactor pool list --json | jq -r 'select(.size == 0) | .name'`,
		Args: cobra.MaximumNArgs(1),
	}
	out := cli.NewReporter(cmd)
	return cli.ClientCommand(cmd, func(ctx context.Context, c *client.Client, args []string) error {
		pools, err := listPools(ctx, c, prefixArgument(args))
		if err != nil {
			return err
		}
		return poolTable.Print(out, pools)
	})
}

var poolTable = cli.Table[*pb.Lock]{
	Header: []string{"LOCK", "SIZE", "LIMIT", "HOLDING", "WAITING", "SET BY", "SET"},
	Rows: func(lock *pb.Lock) [][]string {
		limit := ""
		if lock.Limit > 0 {
			limit = fmt.Sprint(lock.Limit)
		}
		return [][]string{{
			escape.Terminal(lock.Name),
			sizeCell(lock.Size),
			limit,
			fmt.Sprint(lock.HolderCount),
			fmt.Sprint(lock.WaiterCount),
			cli.Cell(lock.ResizedBy),
			cli.Rounded(lock.ResizedAgo) + " ago",
		}}
	},
	Empty: "No pool is resized or paused.",
}

// listPools returns the locks that start with prefix and have a stored size.
func listPools(ctx context.Context, c *client.Client, prefix string) ([]*pb.Lock, error) {
	var pools []*pb.Lock
	for lock, err := range c.ResizedPools(ctx, prefix) {
		if err != nil {
			return nil, err
		}
		pools = append(pools, lock)
	}
	return pools, nil
}

// isPause reports whether size, which is nil unless one is stored, pauses its pool.
func isPause(size *uint32) bool { return size != nil && *size == 0 }

// sizeCell returns a stored size as a table cell, which is empty if there is none.
func sizeCell(size *uint32) string {
	switch {
	case size == nil:
		return ""
	case isPause(size):
		return "paused"
	}
	return fmt.Sprint(*size)
}

// describeResize says who stored the size of lock, and which limit it replaces.
func describeResize(lock *pb.Lock) string {
	text := "by an admin"
	if lock.ResizedBy != "" {
		text = "by " + escape.Terminal(lock.ResizedBy)
	}
	if lock.Limit > 0 {
		text += fmt.Sprintf("; its jobs name the limit %d", lock.Limit)
	}
	return text
}

func unsetCommand(lock string) string {
	if strings.HasPrefix(lock, "-") {
		return "lkactor pool unset -- " + shellWord(lock, "LOCK")
	}
	return "lkactor pool unset " + shellWord(lock, "LOCK")
}
