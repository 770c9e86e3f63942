package admin

import (
	"slices"
	"strings"
	"testing"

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
