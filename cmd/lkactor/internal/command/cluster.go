package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// maxClockSkew is the largest clock skew that the status does not mention.
const maxClockSkew = time.Second

// A clusterResponse is the response to any cluster action.
type clusterResponse interface{ GetCluster() *pb.ClusterStatus }

func newCluster() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cluster",
		Short: "Show and change the members of a cluster",
		RunE: func(*cobra.Command, []string) error {
			return exitf(ExitUsage, "cluster requires an action: status, add, remove, replace, transfer-leader or certs")
		},
	}
	cmd.AddCommand(
		newCerts(),
		newClusterStatus(),
		clusterAction("add NAME HOST:PORT", "Add a server that was started with --join", takes(2, "NAME and HOST:PORT"),
			func(ctx context.Context, admin adminConn, args []string) (clusterResponse, error) {
				return admin.AddMember(ctx, &pb.AddMemberRequest{Name: args[0], Address: args[1]})
			}),
		clusterAction("remove NAME", "Remove a follower; its data directory cannot be reused", takes(1, "one name"),
			func(ctx context.Context, admin adminConn, args []string) (clusterResponse, error) {
				return admin.RemoveMember(ctx, &pb.RemoveMemberRequest{Name: args[0]})
			}),
		clusterAction("replace NAME HOST:PORT", "Replace a lost member by a new server", takes(2, "NAME and HOST:PORT"),
			func(ctx context.Context, admin adminConn, args []string) (clusterResponse, error) {
				return admin.ReplaceMember(ctx, &pb.ReplaceMemberRequest{Name: args[0], Address: args[1]})
			}),
		clusterAction("transfer-leader [NAME]", "Make another member the leader", cobra.MaximumNArgs(1),
			func(ctx context.Context, admin adminConn, args []string) (clusterResponse, error) {
				return admin.TransferLeader(ctx, &pb.TransferLeaderRequest{Name: cmp.Or(args...)})
			}),
	)
	return cmd
}

func newClusterStatus() *cobra.Command {
	var conn connection
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the leader and the state of each member",
		Long:  "Show the state of each member. The exit status is 69 if there is no leader.",
		Args:  takes(0, "no argument"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			status, err := reach(cmd.Context(), &conn, client.ClusterStatus)
			if err != nil {
				return err
			}
			if err := printCluster(cmd.OutOrStdout(), status); err != nil || hasLeader(status) {
				return err
			}
			return exitf(ExitUnavailable, "no leader: a majority of the members must be running and connected")
		},
	}
	conn.addFlags(cmd.Flags())
	return cmd
}

// clusterAction returns a command that makes one call and prints the resulting status.
func clusterAction(use, short string, args cobra.PositionalArgs,
	call func(context.Context, adminConn, []string) (clusterResponse, error),
) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Args: args}
	return adminCommand(cmd, func(ctx context.Context, admin adminConn, args []string) error {
		resp, err := call(ctx, admin, args)
		if err != nil {
			return err
		}
		return printCluster(cmd.OutOrStdout(), resp.GetCluster())
	})
}

// hasLeader reports whether the cluster has a reachable leader. Followers keep naming a dead one
// until their election timeout.
func hasLeader(cluster *pb.ClusterStatus) bool {
	return slices.ContainsFunc(cluster.Members, func(m *pb.Member) bool {
		return m.Name == cluster.Leader && m.Error == ""
	})
}

func printCluster(out io.Writer, cluster *pb.ClusterStatus) error {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "NAME\tADDRESS\tSTATE")
	for _, m := range cluster.Members {
		fmt.Fprintf(table, "%s\t%s\t%s\n",
			escape.Terminal(m.Name), escape.Message(cmp.Or(m.Address, "-")), memberState(cluster, m))
	}
	return table.Flush()
}

func memberState(cluster *pb.ClusterStatus, m *pb.Member) string {
	state := "follower"
	switch {
	case m.Address == "":
		return "standalone; restart it with --cluster NAME=HOST:PORT to add members"
	case m.Error != "":
		return "unreachable: " + escape.Message(withFlagNames(errors.New(m.Error)).Error())
	case m.Name == cluster.Leader:
		state = "leader"
		if cluster.LeaderSince != nil {
			state += " since " + cluster.LeaderSince.AsTime().Local().Format(time.DateTime)
		}
	case !m.Voter:
		state = "catching up"
	}
	if m.Lag > 0 {
		state += fmt.Sprintf(", lag %d", m.Lag)
	}
	if m.MaxVersion > cluster.Version {
		state += fmt.Sprintf(", supports cluster version %d (%d in use)", m.MaxVersion, cluster.Version)
	}
	if m.ClockSkew.AsDuration().Abs() > maxClockSkew {
		state += fmt.Sprintf(", clock skew %v", rounded(m.ClockSkew))
	}
	return state
}
