package membership

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A statusConn reports its members, or fails if it has none.
type statusConn struct {
	cli.AdminConn
	members []*pb.Member
}

func (c statusConn) GetClusterStatus(context.Context, *pb.GetClusterStatusRequest) (*pb.GetClusterStatusResponse, error) {
	if c.members == nil {
		return nil, errors.New("no status")
	}
	return &pb.GetClusterStatusResponse{Cluster: &pb.ClusterStatus{Members: c.members}}, nil
}

func TestWarningOnlyIfOneVoterRemains(t *testing.T) {
	voter := func(name string) *pb.Member { return &pb.Member{Name: name, Voter: true} }
	for name, c := range map[string]struct {
		members []*pb.Member
		want    bool
	}{
		"one of two voters":     {[]*pb.Member{voter("a"), voter("b")}, true},
		"beside a learner":      {[]*pb.Member{voter("a"), voter("b"), {Name: "c"}}, true},
		"one of three voters":   {[]*pb.Member{voter("a"), voter("b"), voter("c")}, false},
		"a learner":             {[]*pb.Member{voter("a"), {Name: "b"}, voter("c")}, false},
		"the status has failed": {nil, false},
	} {
		var stderr strings.Builder
		warnOfLastVoter(t.Context(), &stderr, statusConn{members: c.members}, "b")
		if got := strings.Contains(stderr.String(), `warning: "b" is one of only two voters`); got != c.want {
			t.Errorf("%s: got %q, want a warning: %v", name, &stderr, c.want)
		}
	}
}

func TestSuggestedCommandQuotesWhatTheServerReports(t *testing.T) {
	cmd := newClusterStatus()
	if err := cmd.Flags().Set("server", "locks:1"); err != nil {
		t.Fatal(err)
	}
	got := memberCommand(cmd, "add", &pb.Member{Name: "a;id", Address: "h:1\nid"})
	if want := `lkactor cluster add --server locks:1 'a;id' "${ADDRESS:?}"`; !strings.Contains(got, want) {
		t.Errorf("got %s, want %s", got, want)
	}
}
