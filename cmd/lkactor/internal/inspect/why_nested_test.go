package inspect

import (
	"fmt"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli/clitest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestWhyNamesACycleThroughANestedJob(t *testing.T) {
	f, c := clitest.NewFleet(t)
	f.Acquire("left", "a")
	f.Acquire("right", "b", "a")
	f.Metadata = map[string]string{pb.MetadataParents: "left"}
	f.Acquire("step", "b")
	for _, name := range []string{"a", "b", "left", "right", "step"} {
		clitest.WantTexts(t, why(t, c, name), `"cycle":true`, "does not break such a cycle", "its nested job step")
	}
}

func TestWhyBlamesAPauseOnlyForTheJobThatNeedsThePool(t *testing.T) {
	f, c := clitest.NewFleet(t)
	clitest.Resize(t, c, "pool", 0)
	f.Acquire("writer", "other")
	f.Request(&pb.AcquireRequest{SessionId: "set", Locks: []*pb.Claim{
		{Lock: "other"},
		{Lock: "pool", Mode: pb.Mode_MODE_SHARED, Limit: 8},
	}})
	clitest.WantTexts(t, why(t, c, "set"), "blocked by the pause")
	clitest.WantTexts(t, why(t, c, "other"), "blocked by writer")
}

func TestWhyCountsTheRootBlockersThatItOmits(t *testing.T) {
	f, c := clitest.NewFleet(t)
	for i := range 14 {
		f.Queue(fmt.Sprint("lock", i), 1)
	}
	f.Queue("popular", 120)
	var notes strings.Builder
	overview := clitest.Printed(t, func(out *cli.Reporter) error {
		out.Cmd.SetErr(&notes)
		return printOverview(t.Context(), c, out)
	})
	clitest.WantTexts(t, strings.Join(strings.Fields(overview), " "), "120 popular")
	clitest.WantTexts(t, notes.String(), "Showing 10 of 15 root blockers")
}
