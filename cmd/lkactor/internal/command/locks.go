package command

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func newLocks() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "locks [PREFIX]",
		Short: "List the holders and waiters of each lock",
		Long: `List the locks that are in use and start with PREFIX, each with its holders,
its minimum hold and its queue.`,
		Args: cobra.MaximumNArgs(1),
	}
	return clientCommand(cmd, func(ctx context.Context, c *client.Client, args []string) error {
		var out bytes.Buffer // so that a slow pager does not count against the timeout
		for lock, err := range c.Locks(ctx, cmp.Or(args...)) {
			if err == nil && unlisted(lock) > 0 {
				lock, err = c.GetLock(ctx, lock.Name)
			}
			if err != nil {
				return err
			}
			printLock(&out, lock)
		}
		if out.Len() == 0 {
			fmt.Fprintln(cmd.ErrOrStderr(), "no lock is in use")
		}
		_, err := out.WriteTo(cmd.OutOrStdout())
		return err
	})
}

// unlisted returns the number of holders and waiters that the service left out of lock.
func unlisted(lock *pb.Lock) int {
	return int(lock.HolderCount+lock.WaiterCount) - len(lock.Holders) - len(lock.Waiters)
}

func printLock(out io.Writer, lock *pb.Lock) {
	fmt.Fprintln(out, escape.Terminal(lock.Name))
	if lock.MinHold != nil {
		fmt.Fprintf(out, "  %s\n", formatMinHold(lock.MinHold))
	}
	for _, h := range lock.Holders {
		fmt.Fprintf(out, "  %s (%s)\n", formatHolder(h), sessionDetails(h.Session))
	}
	for _, w := range lock.Waiters {
		fmt.Fprintf(out, "  %s (%s)\n", formatWaiter(w), sessionDetails(w.Session))
	}
	if n := unlisted(lock); n > 0 {
		fmt.Fprintf(out, "  and %d more\n", n)
	}
}
