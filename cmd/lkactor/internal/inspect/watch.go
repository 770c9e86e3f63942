package inspect

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// NewWatch returns the command "lkactor watch".
func NewWatch() *cobra.Command {
	var conn cli.Connection
	cmd := &cobra.Command{
		Use:   "watch [PREFIX]",
		Short: "Print events as they happen",
		Long: `Print the events of the locks that start with PREFIX until Ctrl-C: grants,
releases, expiries, deadlocks, rejected writes and so on. No event is skipped or
repeated, even if the leader changes. During an outage, watch keeps retrying.

A job with several locks may move between their queues while it waits. Those
events are printed only with --moves or --json.`,
		Example: `  lkactor watch exports/
  lkactor watch --json | jq 'select(.type == "EVENT_TYPE_DEADLOCK")'`,
		Args: cobra.MaximumNArgs(1),
	}
	conn.AddFlags(cmd.Flags())
	session := cmd.Flags().String("session", "", "print only the events of the session with this `ID`")
	after := cmd.Flags().Uint64("after", 0, "resume after this `REVISION` (default: the latest)")
	moves := cmd.Flags().Bool("moves", false, "also print how jobs move between queues")
	out := cli.NewReporter(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		ctx := cmd.Context()
		c, err := conn.Dial(ctx)
		if err != nil {
			return err
		}
		defer c.Close()
		if !cmd.Flags().Changed("after") {
			*after, err = admin.New(c).Revision(ctx)
			if err != nil {
				return cli.ServiceError(err)
			}
		}
		cli.PrintLine(cmd.ErrOrStderr(), fmt.Sprintf("Watching for events after revision %d.", *after))

		req := &pb.WatchRequest{AfterRevision: after, Prefix: cli.PrefixArgument(args), SessionId: *session}
		var detector moveDetector
		for e, err := range admin.New(c).Watch(ctx, req) {
			rejection, _ := errors.AsType[*pb.Error](err)
			if rejection.GetReason() == pb.Reason_REASON_REVISION_OUT_OF_RANGE {
				return fmt.Errorf("some events are no longer available; start again without --after: %w", err)
			}
			if err != nil {
				return cli.ServiceError(err)
			}
			if detector.isMove(e) && !*moves && !out.JSON {
				continue
			}
			neverWaited := e.Type == pb.EventType_EVENT_TYPE_QUEUED && e.Cause != pb.Cause_CAUSE_UNSPECIFIED
			if neverWaited && !out.JSON {
				continue // the next event withdraws the request, and says why
			}
			if err := out.Print(e, "%s", formatEvent(e)); err != nil {
				return err
			}
		}
		return nil
	}
	return cmd
}

// A moveDetector recognizes moves in a stream of events. A waiting set is in one queue at a time,
// and a move to the next appears as a withdrawal and a new request (N15).
type moveDetector struct {
	left *pb.Event // the withdrawal of the latest move
}

func (d *moveDetector) isMove(e *pb.Event) bool {
	if e.Cause == pb.Cause_CAUSE_MOVED {
		d.left = e
		return true
	}
	if e.Type != pb.EventType_EVENT_TYPE_QUEUED || d.left == nil {
		return false
	}
	// The set may have moved to a lock that is not watched, and this may be a later request.
	return e.Session.GetId() == d.left.Session.GetId() && e.Time.AsTime().Equal(d.left.Time.AsTime())
}

// formatEvent returns the local time and the type of an event, followed by KEY=VALUE pairs.
func formatEvent(e *pb.Event) string {
	var text strings.Builder
	fmt.Fprintf(&text, "%s  %-16s", e.Time.AsTime().Local().Format("15:04:05.000"), cli.EnumName(e.Type))
	add := func(present bool, key string, value any) {
		if present {
			fmt.Fprintf(&text, " %s=%v", key, value)
		}
	}
	add(e.Lock != "", "lock", escape.Terminal(e.Lock))
	add(e.Session != nil, "session", cli.HolderLabel(e.Session))
	add(e.Mode == pb.Mode_MODE_SHARED, "mode", cli.EnumName(e.Mode))
	add(e.Slot != nil, "slot", e.GetSlot())
	add(e.Size != nil, "size", cli.SizeCell(e.Size))
	add(e.Token != 0, "token", e.Token)
	add(e.SetSize != 0, "locks", e.SetSize)
	add(e.Partial, "partial", true)
	add(e.Latest != 0, "version", e.Latest)
	add(e.Once != "", "value", escape.Terminal(e.Once))
	add(e.Key != "", "key", escape.Terminal(e.Key))
	add(e.AcceptedToken != 0, "accepted-token", e.AcceptedToken)
	add(e.Cause != pb.Cause_CAUSE_UNSPECIFIED, "cause", cli.EnumName(e.Cause))
	add(e.User != "", "user", escape.Terminal(e.User))
	switch s := e.Successor; {
	case e.Cause == pb.Cause_CAUSE_DONE:
		fmt.Fprintf(&text, " (skipped, already done for %s)", escape.Terminal(e.Once))
	case s.GetSession() != nil:
		fmt.Fprintf(&text, " (replaced by version %d of %s)", s.Latest, cli.SessionLabel(s.Session))
	case s != nil:
		fmt.Fprintf(&text, " (replaced by version %d, which the lock has recorded)", s.Latest)
	}
	// Watch sets ClosedBy only for a deadlock that a resize has caused.
	if resize := e.ClosedBy; resize != nil {
		fmt.Fprintf(&text, " (caused by the resize of %s)", escape.Terminal(resize.Lock))
	}
	for _, edge := range e.Cycle {
		fmt.Fprintf(&text, "\n    %s waits for %s on %s",
			cli.SessionLabel(edge.Waiter), cli.SessionLabel(edge.Blocker), escape.Terminal(edge.Lock))
		if edge.StuckHolders > 0 {
			fmt.Fprintf(&text, " (%d of its holders are deadlocked)", edge.StuckHolders)
		}
	}
	return text.String()
}
