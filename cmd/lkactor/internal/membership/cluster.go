package membership

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/plumbing/transport"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// maxClockSkew is the threshold above which the status reports clock skew.
const maxClockSkew = time.Second

// A clusterResponse is the response to any cluster action.
type clusterResponse interface{ GetCluster() *pb.ClusterStatus }

// NewCluster returns the command "lkactor cluster".
func NewCluster() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cluster",
		Short: "Set up a cluster, and show or change its members",
		Example: `  lkactor cluster status
  lkactor cluster transfer-leader b`,
		RunE: func(*cobra.Command, []string) error {
			return cli.Exitf(cli.ExitUsage,
				"cluster requires an action: init, update, status, add, remove, replace or transfer-leader")
		},
	}
	cmd.AddCommand(
		newInit(),
		newUpdate(),
		newClusterStatus(),
		clusterAction("add NAME HOST:PORT", "add d locks-4:7421",
			"Add a server that is waiting to join", cli.ExactArgs(2, "NAME and HOST:PORT"),
			func(ctx context.Context, admin cli.AdminConn, args []string) (clusterResponse, error) {
				return admin.AddMember(ctx, &pb.AddMemberRequest{Name: args[0], Address: args[1]})
			}),
		clusterAction("remove NAME", "remove c",
			"Remove a follower, and retire its name for good", cli.ExactArgs(1, "one name"),
			func(ctx context.Context, admin cli.AdminConn, args []string) (clusterResponse, error) {
				warnOfLastVoter(ctx, cmd.ErrOrStderr(), admin, args[0])
				return admin.RemoveMember(ctx, &pb.RemoveMemberRequest{Name: args[0]})
			}),
		clusterAction("replace NAME HOST:PORT", "replace c locks-4:7421",
			"Replace a lost member by a new server", cli.ExactArgs(2, "NAME and HOST:PORT"),
			func(ctx context.Context, admin cli.AdminConn, args []string) (clusterResponse, error) {
				warnOfLastVoter(ctx, cmd.ErrOrStderr(), admin, args[0])
				return admin.ReplaceMember(ctx, &pb.ReplaceMemberRequest{Name: args[0], Address: args[1]})
			}),
		clusterAction("transfer-leader [NAME]", "transfer-leader b",
			"Make another member the leader", cobra.MaximumNArgs(1),
			func(ctx context.Context, admin cli.AdminConn, args []string) (clusterResponse, error) {
				req := &pb.TransferLeaderRequest{}
				if len(args) > 0 {
					req.Name = args[0]
				}
				return admin.TransferLeader(ctx, req)
			}),
	)
	return cmd
}

func newClusterStatus() *cobra.Command {
	var conn cli.Connection
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the leader and the state of each member",
		Long: `Show the state of each member. LAG counts the log entries that the leader has
committed and the member has yet to apply. The members are checked over new
connections, so a firewall that spares established ones shows too.

The exit code is 69 if there is no leader that can serve requests. It is 1 if
the cluster serves but has lost redundancy: a member is unreachable, not ready
or not yet a voter, or a server in --cluster was never added. It is also 1 if
the addresses in --server belong to different clusters.`,
		Example: `  lkactor cluster status
  lkactor cluster status --json | jq -r .leader`,
		Args: cli.ExactArgs(0, "no arguments"),
	}
	conn.AddFlags(cmd.Flags())
	out := cli.NewReporter(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var unresolved []error
		getStatus := func(ctx context.Context, cfg transport.Config) (status *pb.ClusterStatus, err error) {
			status, unresolved, err = transport.ClusterStatus(ctx, cfg)
			return status, err
		}
		status, err := cli.Reach(cmd.Context(), &conn, getStatus)
		if err != nil {
			return err
		}
		for _, err := range unresolved {
			cli.PrintLine(cmd.ErrOrStderr(), fmt.Sprintf("lkactor: %v; check that name in --server or LKACTOR_SERVER", err))
		}
		if err := printCluster(out, status); err != nil {
			return err
		}
		if err := checkLeader(status); err != nil {
			return err
		}
		return checkRedundancy(cmd, status)
	}
	return cmd
}

// clusterAction returns a command that makes one call and prints the resulting status.
func clusterAction(use, example, short string, args cobra.PositionalArgs,
	call func(context.Context, cli.AdminConn, []string) (clusterResponse, error),
) *cobra.Command {
	long := short + `.

If an election interrupts the command, it exits with 69 and is safe to repeat.`
	cmd := &cobra.Command{Use: use, Short: short, Long: long, Example: "  lkactor cluster " + example, Args: args}
	out := cli.NewReporter(cmd)
	return cli.AdminCommand(cmd, func(ctx context.Context, admin cli.AdminConn, args []string) error {
		resp, err := call(ctx, admin, args)
		if err != nil {
			return err
		}
		return printCluster(out, resp.GetCluster())
	})
}

// warnOfLastVoter prints a warning if removing the named member would leave one voter. If the
// leader changes meanwhile, the removed member may be the only one to learn of its removal. A
// replacement also removes the old member before it promotes the new one.
func warnOfLastVoter(ctx context.Context, stderr io.Writer, admin cli.AdminConn, name string) {
	resp, err := admin.GetClusterStatus(ctx, new(pb.GetClusterStatusRequest))
	if err != nil {
		return // the change may still succeed, and otherwise reports the cause itself
	}
	var voters []string
	for _, m := range resp.GetCluster().GetMembers() {
		if m.Voter {
			voters = append(voters, m.Name)
		}
	}
	if len(voters) != 2 || !slices.Contains(voters, name) {
		return
	}
	cli.PrintLine(stderr, fmt.Sprintf("lkactor: warning: %q is one of only two voters; if the leader changes "+
		"during its removal, the other may need its vote, so keep it running on its data directory until "+
		"'lkactor cluster status' shows that the change is complete and that there is a leader", name))
}

// checkLeader returns an error unless the cluster has a leader that can serve requests. Checking
// the leader's name is not enough, because followers report a failed leader until they replace it.
func checkLeader(cluster *pb.ClusterStatus) error {
	for _, m := range cluster.Members {
		if m.Name != cluster.Leader {
			continue
		}
		if m.Problem != "" {
			return cli.Exitf(cli.ExitUnavailable, "the leader %q %s", m.Name, escape.Message(m.Problem))
		}
		if m.Error == "" {
			return nil
		}
		hint := "check for a firewall that blocks new connections"
		if hasDNSFailure(m) {
			hint = dnsHint
		}
		return cli.Exitf(cli.ExitUnavailable, "the leader %q is unreachable; unless it is replaced within seconds, %s",
			m.Name, hint)
	}
	for _, m := range cluster.Members {
		if m.Problem != "" {
			return cli.Exitf(cli.ExitUnavailable, "member %q %s", m.Name, escape.Message(m.Problem))
		}
	}
	const noLeader = "no leader: a majority of the members must be running and connected"
	if i := slices.IndexFunc(cluster.Members, hasDNSFailure); i >= 0 {
		return cli.Exitf(cli.ExitUnavailable, "%s; %q is unreachable: %s", noLeader, cluster.Members[i].Name, dnsHint)
	}
	return cli.Exitf(cli.ExitUnavailable, noLeader)
}

const dnsHint = "the lookup of its name is slow or has failed; check its spelling, the name servers, " +
	"and that the member is running"

// hasDNSFailure reports whether a member is unreachable, and the lookup of its name was slow or has
// failed.
func hasDNSFailure(m *pb.Member) bool { return cli.IsDNSFailure(m.Error) }

// checkRedundancy returns an error that says what to do about each server that takes no part in
// the cluster, or nil if there is none.
func checkRedundancy(cmd *cobra.Command, cluster *pb.ClusterStatus) error {
	var faults []string
	for _, m := range cluster.Members {
		switch {
		case hasDNSFailure(m):
			faults = append(faults, fmt.Sprintf("%q is unreachable: %s, or if it is gone for good, run: %s",
				m.Name, dnsHint, memberCommand(cmd, "replace", m)))
		case m.Error != "":
			faults = append(faults, fmt.Sprintf("%q is unreachable (down, frozen or cut off): start or restart it, "+
				"check the network, or if it has lost its directory, run: %s", m.Name, memberCommand(cmd, "replace", m)))
		case !m.Voter:
			faults = append(faults, fmt.Sprintf("%q is not a voter yet: unless it is being added now, run: %s",
				m.Name, memberCommand(cmd, "add", m)))
		case m.Problem != "":
			faults = append(faults, fmt.Sprintf("%q %s: if that lasts, read its log and check its disk and network",
				m.Name, m.Problem))
		}
	}
	for _, m := range cluster.NotAdded {
		faults = append(faults, fmt.Sprintf("%q is in --cluster but was never added: start it and run: %s",
			m.Name, memberCommand(cmd, "add", m)))
	}
	if len(faults) == 0 {
		return nil
	}
	return fmt.Errorf("the cluster serves requests, but has lost redundancy; %s",
		escape.Message(strings.Join(faults, "\n")))
}

// memberCommand returns a command that is safe to paste, whatever the server has reported.
func memberCommand(cmd *cobra.Command, action string, m *pb.Member) string {
	name := cli.ShellWord(m.Name, "NAME")
	address := cli.ShellWord(m.Address, "ADDRESS")
	return cli.Suggest(cmd, "cluster "+action, name, address)
}

func printCluster(out *cli.Reporter, cluster *pb.ClusterStatus) error {
	if out.JSON {
		return cli.WriteJSON(out.Cmd.OutOrStdout(), cluster)
	}
	return cli.Table[*pb.Member]{
		Header: []string{"NAME", "ADDRESS", "STATE", "LAG", "NOTES"},
		Rows: func(m *pb.Member) [][]string {
			if slices.Contains(cluster.NotAdded, m) {
				return [][]string{{cli.Cell(m.Name), escape.Message(m.Address), "not-added", "", ""}}
			}
			state, notes := memberState(cluster, m)
			lag := fmt.Sprint(m.Lag)
			if m.Error != "" {
				lag = ""
			}
			return [][]string{{cli.Cell(m.Name), escape.Message(m.Address), state, lag, strings.Join(notes, "; ")}}
		},
		Empty: "This server has not joined a cluster yet.",
	}.Print(out, slices.Concat(cluster.Members, cluster.NotAdded))
}

func memberState(cluster *pb.ClusterStatus, m *pb.Member) (state string, notes []string) {
	state = "follower"
	if m.Problem != "" {
		notes = append(notes, escape.Message(m.Problem))
	}
	switch {
	case m.Address == "":
		return "standalone", append(notes, "to add members, restart it with all of them in --cluster")
	case m.Error != "":
		err := cli.WithFlagNames(errors.New(m.Error))
		return "unreachable", []string{escape.Message(err.Error())}
	case m.Name == cluster.Leader:
		state = "leader"
		if cluster.LeaderSince != nil {
			elapsed := time.Since(cluster.LeaderSince.AsTime())
			notes = append(notes, "elected "+cli.ShortDuration(elapsed)+" ago")
		}
	case !m.Voter:
		state = "catching-up"
	}
	if m.MaxVersion > cluster.Version {
		notes = append(notes, fmt.Sprintf("supports cluster version %d (%d in use)", m.MaxVersion, cluster.Version))
	}
	if skew := m.ClockSkew.AsDuration(); skew.Abs() > maxClockSkew {
		rounded := skew.Round(time.Second)
		notes = append(notes, fmt.Sprintf("clock skew %v", rounded))
	}
	return state, notes
}
