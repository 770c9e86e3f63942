package inspect

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// NewSessions returns the command "lkactor sessions".
func NewSessions() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "sessions [PREFIX]",
		Short: "List the open sessions",
		Long: `List the open sessions whose names start with PREFIX. A user without a role on
all locks sees only their own sessions. If a job has asked for several locks,
WAITING FOR has the one at which it is queued and counts the others, as in +2.
SIZE appears if that lock is a pool which an admin has resized or paused.`,
		Example: `  lkactor sessions etl-
  lkactor sessions --json | jq -r 'select(.waitingFor != "") | .info.name'`,
		Args: cobra.MaximumNArgs(1),
	}
	contains := cmd.Flags().String("contains", "", "list only the sessions whose name contains `TEXT`")
	host := cmd.Flags().String("host", "", "list only the sessions on `HOST`")
	state := cmd.Flags().String("state", "", "list only this `STATE`: waiting, holding or idle")
	out := cli.NewReporter(cmd)
	return cli.ClientCommand(cmd, func(ctx context.Context, c *client.Client, args []string) error {
		if !slices.Contains([]string{"", "waiting", "holding", "idle"}, *state) {
			return cli.Exitf(cli.ExitUsage, "--state must be waiting, holding or idle")
		}
		var sessions []*pb.Session
		for s, err := range admin.New(c).Sessions(ctx, cli.PrefixArgument(args)) {
			if err != nil {
				return err
			}
			onHost := *host == "" || hostOf(s.Info) == *host
			inState := *state == "" || sessionState(s) == *state
			if onHost && inState && strings.Contains(s.Info.Name, *contains) {
				sessions = append(sessions, s)
			}
		}
		sizes := make(map[string]*uint32)
		if !out.JSON && slices.ContainsFunc(sessions, func(s *pb.Session) bool { return s.WaitingFor != "" }) {
			pools, err := cli.ListPools(ctx, c, "")
			if err != nil {
				return err
			}
			for _, pool := range pools {
				sizes[pool.Name] = pool.Size
			}
		}
		return cli.Table[*pb.Session]{
			Header: []string{"SESSION", "HOST", "USER", "LEASES", "WAITING FOR", "SIZE", "EXPIRES IN", "ID", "METADATA"},
			Rows: func(s *pb.Session) [][]string {
				return [][]string{{
					cli.Cell(s.Info.Name),
					cli.HostCell(s.Info),
					cli.Cell(s.Info.User),
					fmt.Sprint(s.LeaseCount),
					waitingForCell(s),
					cli.SizeCell(sizes[s.WaitingFor]),
					cli.Rounded(s.Remaining),
					cli.Cell(s.Info.Id),
					cli.MetadataPairs(s.Info),
				}}
			},
			Empty:    "No sessions found.",
			Optional: []string{"SIZE"},
		}.Print(out, sessions)
	})
}

func waitingForCell(s *pb.Session) string {
	if s.RequestedCount > 1 {
		return fmt.Sprintf("%s +%d", cli.Cell(s.WaitingFor), s.RequestedCount-1)
	}
	return cli.Cell(s.WaitingFor)
}

// sessionState returns the value of --state that selects s.
func sessionState(s *pb.Session) string {
	switch {
	case s.WaitingFor != "" || s.NestedWaitingFor != "":
		return "waiting"
	case s.LeaseCount > 0:
		return "holding"
	}
	return "idle"
}
