package inspect

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// NewHistory returns the command "lkactor history".
func NewHistory() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "history LOCK",
		Short: "List the recent holders of a lock and how their leases ended",
		Long: `List the last 32 leases and waits of a lock that have ended, oldest first, and
then its current holders and waiters. The server keeps this list in memory. For
earlier times, run 'lkactor explain' on the server's history directory.`,
		Example: "  lkactor history exports/daily",
		Args:    cli.ExactArgs(1, "one LOCK"),
	}
	out := cli.NewReporter(cmd)
	return cli.ClientCommand(cmd, func(ctx context.Context, c *client.Client, args []string) error {
		resp, err := c.GetLockHistory(ctx, args[0])
		if err != nil {
			return err
		}
		intervals := resp.Timeline
		for _, h := range resp.Lock.GetHolders() {
			intervals = append(intervals, &pb.Interval{
				Session:  h.Session,
				Token:    h.Lease.Token,
				Duration: h.HeldFor,
				Revoked:  h.Lease.Revoked,
			})
		}
		for _, w := range resp.Lock.GetWaiters() {
			intervals = append(intervals, &pb.Interval{Session: w.Session, Duration: w.WaitedFor})
		}
		return cli.Table[*pb.Interval]{
			Header:              []string{"SESSION", "HOST", "STATE", "TOKEN", "FOR", "ENDED", "OUTCOME", "PURPOSE"},
			Rows:                intervalRows,
			Empty:               "The lock has no recent history.",
			OmitEmptyLastColumn: true,
		}.Print(out, intervals)
	})
}

func intervalRows(i *pb.Interval) [][]string {
	var state, token, ended, outcome string
	if i.Token != 0 {
		token = fmt.Sprint(i.Token)
	}
	switch {
	case i.EndedAgo == nil && i.Token == 0:
		state = "waiting"
	case i.EndedAgo == nil:
		state = "holding"
	case i.Token == 0:
		state = "waited"
		outcome = "granted"
	default:
		state = "held"
	}
	if i.EndedAgo != nil {
		ended = cli.Rounded(i.EndedAgo) + " ago"
	}
	if i.Cause != pb.Cause_CAUSE_UNSPECIFIED {
		outcome = cli.EnumName(i.Cause)
	}
	if i.Revoked && i.Cause != pb.Cause_CAUSE_REVOKED {
		state += " (revoked)"
	}
	return [][]string{{
		cli.Cell(i.Session.GetName()),
		cli.HostCell(i.Session),
		state,
		token,
		cli.Rounded(i.Duration),
		ended,
		outcome,
		escape.Message(i.Session.Purpose()),
	}}
}
