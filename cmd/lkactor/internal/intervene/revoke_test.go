package intervene

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli/clitest"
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
