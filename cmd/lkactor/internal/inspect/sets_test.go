package inspect

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/sequencer/machine/machinetest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A fleetService serves the commands and queries of a fleet.
type fleetService struct{ *machinetest.Fleet }

func (s fleetService) RoundTrip(ctx context.Context, req *pb.Request) (*pb.Response, error) {
	if resp := s.Send(req); resp != nil {
		return resp, nil
	}
	return (&convoy{Machine: s.Machine}).RoundTrip(ctx, req)
}

// startWideJob returns a client of a service in which "job" asks for 1,500 locks. It keeps the first,
// waits for the second, and the last is busy too.
func startWideJob(t *testing.T) *client.Client {
	f := machinetest.NewFleet(t)
	f.Acquire("writer", "in/0001", "in/1499")
	req := &pb.AcquireRequest{SessionId: "job"}
	for i := range 1500 {
		req.Locks = append(req.Locks, &pb.Claim{Lock: fmt.Sprintf("in/%04d", i), Mode: pb.Mode_MODE_SHARED})
	}
	req.Locks[0].MaxQueue = 1
	f.Request(req)
	c := client.New(fleetService{f})
	t.Cleanup(func() { c.Close() })
	return c
}

func wantTexts(t *testing.T, got string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(got, text) {
			t.Errorf("want %q, got\n%.2000s", text, got)
		}
	}
}

func TestWhyListsTheLocksOfASet(t *testing.T) {
	c := startWideJob(t)
	why := func(all bool) *waitTree {
		tree := newWaitTree(c, all)
		if err := tree.build(t.Context(), "job", false, false); err != nil {
			t.Fatal(err)
		}
		return tree
	}
	wantTexts(t, why(false).text.String(),
		"for 1500 locks, now for in/0001, position 1",
		`job asked for 1500 locks: 2 busy, 1 kept, 1497 free
  busy  in/0001 (shared)
  busy  in/1499 (shared)
  kept  in/0000 (shared)
  free  in/0002 (shared)
`,
		"1,490 more locks not shown", "lkactor revoke --session job")

	full := why(true)
	wantTexts(t, full.text.String(), "free  in/1498")
	if n := len(full.requests[0].Message.(*pb.Session).Requested); n != 1500 {
		t.Errorf("the JSON has %d locks, want all 1500", n)
	}
}

func TestTablesMarkASet(t *testing.T) {
	c := startWideJob(t)
	lock, err := c.GetLock(t.Context(), "in/0001")
	if err != nil {
		t.Fatal(err)
	}
	wantTexts(t, fmt.Sprint(lockRows(lock)), "1500 locks")
	session, err := c.GetSession(t.Context(), "job")
	if err != nil {
		t.Fatal(err)
	}
	wantTexts(t, waitingForCell(session), "in/0001 +1499")
}

func TestRevokeAWaitingSet(t *testing.T) {
	var text strings.Builder
	cmd := new(cobra.Command)
	cmd.SetOut(&text)
	out := cli.NewReporter(cmd)
	if err := revokeLock(t.Context(), startWideJob(t), out, "in/0000", revokeFlags{}); err != nil {
		t.Fatal(err)
	}
	if err := revokeSession(t.Context(), startWideJob(t), out, "job", false); err != nil {
		t.Fatal(err)
	}
	wantTexts(t, text.String(),
		"Revoked in/0000 from job. The lease has ended.", "Its request for 1500 locks is canceled, and it holds none.")
}
