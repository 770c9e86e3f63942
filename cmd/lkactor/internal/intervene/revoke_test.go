package intervene

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli/clitest"
	"github.com/leasekeeper/lkactor/sequencer/machine/machinetest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestRevokeAWaitingSet(t *testing.T) {
	var text strings.Builder
	cmd := new(cobra.Command)
	cmd.SetOut(&text)
	out := cli.NewReporter(cmd)
	if err := revokeLock(t.Context(), clitest.StartWideJob(t), out, "in/0000", revokeFlags{}); err != nil {
		t.Fatal(err)
	}
	if err := revokeSession(t.Context(), clitest.StartWideJob(t), out, "job", false); err != nil {
		t.Fatal(err)
	}
	clitest.WantTexts(t, text.String(),
		"Revoked in/0000 from job. The lease has ended.", "Its request for 1500 locks is canceled, and it holds none.")
}

func TestRevokeRefusesANameThatUnlistedHoldersMayShare(t *testing.T) {
	f, c := clitest.NewFleet(t)
	open := &pb.Request{Op: &pb.Request_OpenSession{OpenSession: &pb.OpenSessionRequest{Name: "job"}}}
	acquire := &pb.AcquireRequest{SessionId: "first", Seq: 1, Lock: "pool", Mode: pb.Mode_MODE_SHARED, Limit: 2000}
	for _, req := range []*pb.Request{open, {Op: &pb.Request_Acquire{Acquire: acquire}}} {
		machinetest.Apply(f.Machine, &pb.Command{NewSessionId: "first", Kind: &pb.Command_Request{Request: req}})
	}
	for i := range 1000 {
		f.AcquireSlot(fmt.Sprint("other", i), "pool", 2000)
	}
	err := revokeLock(t.Context(), c, cli.NewReporter(new(cobra.Command)), "pool", revokeFlags{session: "job"})
	clitest.WantTexts(t, fmt.Sprint(err), `may also be named "job"`, "lkactor revoke --token 1 pool")

	out := cli.NewReporter(new(cobra.Command))
	out.Cmd.SetOut(new(strings.Builder))
	if err := revokeLock(t.Context(), c, out, "pool", revokeFlags{session: "first"}); err != nil {
		t.Errorf("revoking by ID: %v", err)
	}
}
