package membership

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestStatusNamesTheProblem(t *testing.T) {
	const problem = "has stalled for 3s while writing the history"
	stalled := &pb.Member{Name: "a", Address: "a:1", Voter: true, Problem: problem}
	healthy := &pb.Member{Name: "b", Address: "b:1", Voter: true}
	for leader, want := range map[string]int{"a": cli.ExitUnavailable, "": cli.ExitUnavailable, "b": 0} {
		cluster := &pb.ClusterStatus{Leader: leader, Members: []*pb.Member{stalled, healthy}}
		if _, notes := memberState(cluster, stalled); !slices.Contains(notes, problem) {
			t.Errorf("leader %q: the notes are %q", leader, notes)
		}
		err := checkLeader(cluster)
		if got := cli.ExitCode(err); got != want {
			t.Errorf("leader %q: exit code %d, want %d", leader, got, want)
		}
		if err != nil && !strings.Contains(err.Error(), problem) {
			t.Errorf("leader %q: the error is %q", leader, err)
		}
	}
}

func TestStatusFailsWithoutRedundancy(t *testing.T) {
	leader := &pb.Member{Name: "a", Address: "a:1", Voter: true}
	with := func(m *pb.Member) *pb.ClusterStatus {
		return &pb.ClusterStatus{Leader: "a", Members: []*pb.Member{leader, m}}
	}
	if err := checkRedundancy(new(cobra.Command), with(&pb.Member{Name: "b", Voter: true, Lag: 3})); err != nil {
		t.Errorf("a healthy cluster: %v", err)
	}
	for want, cluster := range map[string]*pb.ClusterStatus{
		`"b" .*frozen.*restart.*cluster replace b b:1`: with(&pb.Member{Name: "b", Address: "b:1", Voter: true, Error: "EOF"}),
		`"b" has no leader: .*read its log`:            with(&pb.Member{Name: "b", Voter: true, Problem: "has no leader"}),
		`"b" is not a voter.*cluster add b b:1`:        with(&pb.Member{Name: "b", Address: "b:1"}),
		`"b" .* never added.*cluster add b b:1`: {
			Members:  []*pb.Member{leader},
			NotAdded: []*pb.Member{{Name: "b", Address: "b:1"}},
		},
	} {
		err := checkRedundancy(new(cobra.Command), cluster)
		if cli.ExitCode(err) != 1 || !regexp.MustCompile(want).MatchString(err.Error()) {
			t.Errorf("got %v, want exit code 1 and %q", err, want)
		}
	}
}

func TestStatusNamesADNSFailure(t *testing.T) {
	for _, cause := range []string{"DNS is slow: no answer for a after 2s", "DNS failed: lookup a: no such host"} {
		members := []*pb.Member{{Name: "a", Error: "connecting to a:1: " + cause}, {Name: "b", Voter: true}}
		for _, err := range []error{
			checkLeader(&pb.ClusterStatus{Members: members}),
			checkLeader(&pb.ClusterStatus{Members: members, Leader: "a"}),
			checkRedundancy(new(cobra.Command), &pb.ClusterStatus{Members: members, Leader: "b"}),
		} {
			if text := err.Error(); !strings.Contains(text, "name servers") || strings.Contains(text, "firewall") {
				t.Errorf("after %q, the error is %q", cause, text)
			}
		}
	}
}
