package intervene

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
)

var errSize = errors.New("the size must be 0 (pause) or a positive whole number")

const onlySemaphores = "A size affects only jobs that take the lock with --semaphore."

const (
	// pollInterval is how often "pool set --wait" looks at the pool.
	pollInterval = 250 * time.Millisecond
	// lastPollTimeout is how long it still waits for a response once --wait has elapsed.
	lastPollTimeout = 10 * time.Second
)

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
		Args: cobra.MatchAll(redirectPauseAndResume, cli.ExactArgs(0, "the subcommand set, unset or list")),
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newPoolSet(), newPoolUnset(), newPoolList())
	return cmd
}

// redirectPauseAndResume names the real command for two subcommands that users are likely to guess.
func redirectPauseAndResume(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	lock := "LOCK"
	if len(args) > 1 {
		lock = args[1]
	}
	switch args[0] {
	case "pause":
		return fmt.Errorf("to pause a pool, run: %s 0", cli.PoolCommand(cmd, "set", lock))
	case "resume":
		return fmt.Errorf("to resume a pool, run: %s", cli.PoolCommand(cmd, "unset", lock))
	}
	return nil
}

func newPoolSet() *cobra.Command {
	var size uint32
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "set LOCK SIZE",
		Short: "Replace the limit that the jobs of a pool ask for",
		Long: `Let SIZE jobs hold a pool at once, whatever limit they ask for. The size 0
pauses the pool. The size stays until 'lkactor pool unset', also across restarts
of a server with a data directory. This requires the admin role on the lock.

A size affects only jobs that take the lock with --semaphore. It does not stop
jobs that take it with --lock or --shared-lock.

Running jobs go on, even if there are now too many. But if they wait for locks
that the pool's waiters hold, a lower size can cause a deadlock, whose victims
are aborted. Waiting jobs that hold other locks keep them during a pause.

With --wait, return only when no more jobs hold the pool than SIZE allows. Exit
with 75 if TIME passes first, with 1 if the size is changed again, and with 69
if the service is unreachable when TIME has passed. A timeout or an interruption
leaves the size set.

A size above the jobs' limit gives them higher slots than they expect. Do not
raise a pool whose slots stand for something, such as the GPUs of a machine.

` + resizeJSONHelp,
		Example: `  lkactor pool set db/pool 2
  lkactor pool set db/pool 0 --wait 30m`,
		Args: cobra.MatchAll(cli.ExactArgs(2, "a lock and a size"), func(_ *cobra.Command, args []string) error {
			n, err := strconv.ParseUint(args[1], 10, 32)
			if errors.Is(err, strconv.ErrRange) {
				return fmt.Errorf("the size must be at most %d, got %q", uint32(math.MaxUint32), args[1])
			}
			if err != nil {
				return fmt.Errorf("%w, got %q", errSize, args[1])
			}
			if wait < 0 {
				return errors.New("--wait must not be negative")
			}
			size = uint32(n)
			return nil
		}),
	}
	cmd.SetFlagErrorFunc(explainNegativeSize)
	force := cmd.Flags().Bool("force", false, "accept a lock that no job has used as a pool")
	cmd.Flags().DurationVar(&wait, "wait", 0, "wait up to `TIME` for the excess jobs to end")
	out := cli.NewReporter(cmd)
	return cli.ClientCommand(cmd, func(ctx context.Context, c *client.Client, args []string) error {
		result, err := admin.New(c).SetPoolSize(ctx, args[0], int(size), *force)
		if errors.Is(err, admin.ErrNotPool) {
			return fmt.Errorf("%w\n%s\nIf the name is right and such jobs come later, add --force", err, onlySemaphores)
		}
		if err != nil {
			return resizeError(cmd, err)
		}
		if err := printResize(out, args[0], &size, result); err != nil || !cmd.Flags().Changed("wait") {
			return err
		}
		if result.HolderCount > size {
			cli.PrintLine(cmd.ErrOrStderr(), fmt.Sprintf("lkactor: waiting up to %v for %s to end",
				wait, english.Plural(int(result.HolderCount-size), "job", "")))
		}
		return awaitSize(cmd, c, args[0], size, wait)
	})
}

// awaitSize waits until a pool has at most size holders. It takes cmd instead of the context that
// [cli.ClientCommand] provides, because that context ends after a minute.
func awaitSize(cmd *cobra.Command, c *client.Client, lock string, size uint32, wait time.Duration) error {
	deadline := time.Now().Add(wait)
	ctx, cancel := context.WithDeadline(cmd.Context(), deadline.Add(lastPollTimeout))
	defer cancel()
	for {
		pool, err := admin.New(c).GetLock(ctx, lock)
		switch {
		case err != nil:
			return err
		case pool.Size == nil || *pool.Size != size:
			return fmt.Errorf("the size of %q has been changed again; to see it, run: %s", lock, cli.Suggest(cmd, "pool list"))
		case pool.HolderCount <= size:
			return nil
		case !time.Now().Before(deadline):
			return cli.Exitf(cli.ExitLocked, "--wait has elapsed, and %q still has %s; its size stays %d",
				lock, english.Plural(int(pool.HolderCount), "holder", ""), size)
		}
		time.Sleep(min(pollInterval, time.Until(deadline)))
	}
}

// explainNegativeSize replaces the error for a negative number, which the parser takes for a flag.
func explainNegativeSize(_ *cobra.Command, err error) error {
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok {
		return err
	}
	word := "-" + unknown.GetSpecifiedShortnames()
	if _, parseErr := strconv.ParseFloat(word, 64); parseErr != nil {
		return err
	}
	return fmt.Errorf("%w, got %q", errSize, word)
}

const resizeJSONHelp = `--json prints the fields lock, size, previousSize, limit, holderCount,
waiterCount and victimCount. A size is null if none is stored.`

func newPoolUnset() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "unset LOCK",
		Short: "Let the jobs' own limit apply again",
		Long: `Remove the size of a pool, which also ends a pause. The limit that the jobs ask
for applies again, and not an earlier size. If that limit is below the size,
this lowers the pool as 'lkactor pool set' would.

` + resizeJSONHelp,
		Example: "  lkactor pool unset db/pool",
		Args:    cli.ExactArgs(1, "one lock"),
	}
	out := cli.NewReporter(cmd)
	return cli.ClientCommand(cmd, func(ctx context.Context, c *client.Client, args []string) error {
		result, err := admin.New(c).UnsetPoolSize(ctx, args[0])
		if errors.Is(err, admin.ErrNotPool) {
			return fmt.Errorf("no size is stored for %q; to check the name, run: %s", args[0], cli.Suggest(cmd, "pool list"))
		}
		if err != nil {
			return resizeError(cmd, err)
		}
		return printResize(out, args[0], nil, result)
	})
}

// resizeError adds advice to an unknown outcome. The request may still be on its way, so it can
// overwrite a later change, and one look at the size does not settle the matter.
func resizeError(cmd *cobra.Command, err error) error {
	if errors.Is(err, client.ErrOutcomeUnknown) {
		return fmt.Errorf("%w\nThe size may have changed or may still change, even after a later 'lkactor pool set'.\n"+
			"Check it now and again later: %s", err, cli.Suggest(cmd, "pool list"))
	}
	return err
}

// printResize reports that a pool now has the given size, or none if that is nil.
func printResize(out *cli.Reporter, lock string, size *uint32, r *admin.ResizeResult) error {
	if size != nil && r.Limit > 0 && *size > r.Limit {
		cli.PrintLine(out.Cmd.ErrOrStderr(), fmt.Sprintf(
			"lkactor: warning: the jobs ask for the limit %d and expect slots up to %d, but will get slots up to %d; "+
				"if a slot stands for something, such as a GPU, lower the size now", r.Limit, r.Limit-1, *size-1))
	}

	lines := []string{fmt.Sprintf("%s. Jobs: %d holding, %d waiting.",
		describeChange(lock, size, r), r.HolderCount, r.WaiterCount)}
	slots := r.Limit
	if size != nil {
		slots = *size
	}
	switch {
	case size != nil && r.Limit == 0:
		// The holders, if there are any, have not asked for slots, so the size says nothing about them.
		lines = append(lines, onlySemaphores+" None is known so far.")
	case cli.IsPause(size) && r.HolderCount > 0:
		lines = append(lines, "The running jobs go on, and no other starts.")
	case slots > 0 && r.HolderCount > slots:
		lines = append(lines, "The running jobs go on, and "+cli.NextStart(r.HolderCount, slots)+".")
	}
	if r.VictimCount > 0 {
		lines = append(lines, fmt.Sprintf("The change caused a deadlock, and aborted %s; for details, run: %s",
			english.Plural(int(r.VictimCount), "waiting job", ""), cli.Suggest(out.Cmd, "explain", "--problems")))
	}
	if cli.IsPause(size) {
		lines = append(lines, "To resume it: "+cli.PoolCommand(out.Cmd, "unset", lock))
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

// describeChange returns a sentence, without its period, that compares size with the previous one.
func describeChange(lock string, size *uint32, r *admin.ResizeResult) string {
	name := escape.Terminal(lock)
	before := sizeInForce(r.PreviousSize, r.Limit)
	after := sizeInForce(size, r.Limit)
	switch {
	case before == after && cli.IsPause(size):
		return name + " is already paused"
	case before == after:
		return fmt.Sprintf("The size of %s is already %s", name, after)
	case before == "":
		return fmt.Sprintf("The size of %s is now %s", name, after)
	case after == "":
		return fmt.Sprintf("The size of %s was %s, and is now removed", name, before)
	}
	return fmt.Sprintf("The size of %s was %s, and is now %s", name, before, after)
}

// sizeInForce describes the stored size of a pool, or else the limit of its jobs. It returns "" if
// no size is stored and the limit is 0, which means that it is not known.
func sizeInForce(size *uint32, limit uint32) string {
	switch {
	case cli.IsPause(size):
		return "0 (paused)"
	case size != nil:
		return fmt.Sprint(*size)
	case limit == 0:
		return ""
	}
	return fmt.Sprintf("%d (the jobs' limit)", limit)
}

func newPoolList() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list [PREFIX]",
		Short: "List the pools that are resized or paused",
		Long: `List the pools that start with PREFIX and have a stored size. LIMIT is the limit
that their jobs ask for, which applies again after 'lkactor pool unset'. For the
other pools, see 'lkactor locks'.`,
		Example: `  lkactor pool list
  lkactor pool list --json | jq -r 'select(.size == 0) | .name'`,
		Args: cobra.MaximumNArgs(1),
	}
	out := cli.NewReporter(cmd)
	return cli.ClientCommand(cmd, func(ctx context.Context, c *client.Client, args []string) error {
		prefix := cli.PrefixArgument(args)
		pools, err := cli.ListPools(ctx, c, prefix)
		if err != nil {
			return err
		}
		table := cli.PoolTable
		table.Empty = "No pool that you may see is resized or paused."
		if prefix != "" {
			table.Empty = fmt.Sprintf("No pool with the prefix %q that you may see is resized or paused.", prefix)
		}
		return table.Print(out, pools)
	})
}
