package inspect

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli/clitest"
	"github.com/leasekeeper/lkactor/sequencer/machine/machinetest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// why returns the root blocker as JSON, its remedy and the rest of the output of "lkactor why
// name".
func why(t *testing.T, c *client.Client, name string) string {
	t.Helper()
	tree := newWaitTree(NewWhy(), c, false)
	check(t, tree.build(t.Context(), name, false, false))
	if tree.blocker == nil {
		return tree.text.String()
	}
	object, err := json.Marshal(tree.blocker)
	check(t, err)
	return fmt.Sprintf("%s\nblocked by %s\n%s\n%s", object, tree.blocker, tree.blocker.remedy(tree.cmd), &tree.text)
}

func TestWhyNamesAPause(t *testing.T) {
	f, c := clitest.NewFleet(t)
	f.AcquireSlot("running", "pool", 8)
	clitest.Resize(t, c, "pool", 0)
	f.Acquire("keeper", "table")
	f.AcquireSlot("keeper", "pool", 8)
	f.Acquire("exclusive", "pool")
	f.Acquire("chained", "table")
	f.Acquire("writer", "other")
	f.Request(&pb.AcquireRequest{SessionId: "set", Locks: []*pb.Claim{
		{Lock: "other"},
		{Lock: "pool", Mode: pb.Mode_MODE_SHARED, Limit: 8},
	}})

	const pause = "pool was paused 0s ago by an admin; its jobs ask for the limit 8"
	for name, want := range map[string]string{
		"pool":      pause,
		"keeper":    pause,
		"exclusive": pause,
		"table":     pause,
		"chained":   pause,
		"set":       "busy  pool (limit 8; an admin has paused the pool)",
	} {
		t.Run(name, func(t *testing.T) {
			got := why(t, c, name)
			clitest.WantTexts(t, got, want, `"pause":true,"session":null,"size":0`,
				"blocked by the pause of pool\nan admin can resume it: lkactor pool unset pool\n")
			if strings.Contains(got, "revoke") || strings.Count(got, "pool unset") != 1 {
				t.Errorf("want the pause's remedy once, and no other:\n%s", got)
			}
		})
	}

	overview := clitest.Printed(t, func(out *cli.Reporter) error { return printOverview(t.Context(), c, out) })
	clitest.WantTexts(t, strings.Join(strings.Fields(overview), " "), "3 - - pool paused - 0s - -", "lkactor pool unset pool")
}

func TestWhyNamesTheHolderIfThePauseDoesNotApply(t *testing.T) {
	f, c := clitest.NewFleet(t)
	f.AcquireSlot("running", "pool", 8)
	clitest.Resize(t, c, "pool", 0)
	f.Acquire("exclusive", "pool")
	f.AcquireSlot("later", "pool", 8)
	clitest.WantTexts(t, why(t, c, "exclusive"), "blocked by running", "an admin can resume pool: lkactor pool unset pool")
	clitest.WantTexts(t, why(t, c, "later"), "blocked by the pause")
}

func TestWhyNamesASize(t *testing.T) {
	f, c := clitest.NewFleet(t)
	clitest.Resize(t, c, "pool", 1)
	f.AcquireSlot("running", "pool", 8)
	f.AcquireSlot("job", "pool", 8)
	for _, name := range []string{"pool", "job"} {
		clitest.WantTexts(t, why(t, c, name), "blocked by the size 1 of pool: 1 job is running", `"pause":false`, `"size":1`,
			"pool was resized to 1 slot 0s ago by an admin; its jobs ask for the limit 8")
	}
	overview := clitest.Printed(t, func(out *cli.Reporter) error { return printOverview(t.Context(), c, out) })
	clitest.WantTexts(t, strings.Join(strings.Fields(overview), " "), "LOCK SIZE", "running - pool 1 ")
}

func TestWhyOffersToUndoALowerSize(t *testing.T) {
	f, c := clitest.NewFleet(t)
	for i := range 4 {
		f.AcquireSlot(fmt.Sprint("running", i), "pool", 4)
	}
	f.AcquireSlot("job", "pool", 4)
	f.Acquire("exclusive", "pool")
	for size, count := range map[int]string{1: "all", 2: "3 of them"} {
		clitest.Resize(t, c, "pool", size)
		for _, name := range []string{"job", "pool"} {
			got := why(t, c, name)
			clitest.WantTexts(t, got, fmt.Sprintf("blocked by the size %d of pool: 4 jobs are running", size),
				"when "+count+" have ended\nan admin can raise it: lkactor pool set pool SIZE\n", "lkactor pool unset pool")
			if strings.Contains(got, "revoke") {
				t.Errorf("want no revocation:\n%s", got)
			}
		}
		clitest.WantTexts(t, why(t, c, "exclusive"), "blocked by running0")
	}
	clitest.Resize(t, c, "pool", 4)
	clitest.WantTexts(t, why(t, c, "job"), "blocked by running0")
}

func TestWhyNamesTheExclusiveHolderOfALoweredPool(t *testing.T) {
	f, c := clitest.NewFleet(t)
	clitest.Resize(t, c, "pool", 1)
	f.Acquire("exclusive", "pool")
	f.AcquireSlot("job", "pool", 4)
	clitest.WantTexts(t, why(t, c, "job"), "blocked by exclusive")
}

func TestWhyNamesIdlePauses(t *testing.T) {
	_, c := clitest.NewFleet(t)
	for i := range maxPausedPools + 2 {
		clitest.Resize(t, c, fmt.Sprint("pool", i), 0)
	}
	clitest.WantTexts(t, why(t, c, "pool1"), "pool1 was paused", "an admin can resume pool1: lkactor pool unset pool1")
	overview := clitest.Printed(t, func(out *cli.Reporter) error { return printOverview(t.Context(), c, out) })
	clitest.WantTexts(t, overview, "2 more pools not shown", "lkactor pool unset LOCK")
}

func TestWatchNamesTheSize(t *testing.T) {
	for size, want := range map[uint32]string{0: "lock=pool size=paused user=ops", 2: "lock=pool size=2 user=ops"} {
		e := &pb.Event{Type: pb.EventType_EVENT_TYPE_SIZE_SET, Lock: "pool", Size: &size, User: "ops"}
		clitest.WantTexts(t, formatEvent(e), "size-set", want)
	}
}

func TestWatchNamesTheResizeThatCausedADeadlock(t *testing.T) {
	f, c := clitest.NewFleet(t)
	clitest.Resize(t, c, "pool", 2)
	f.AcquireSlot("running", "pool", 1)
	f.AcquireSlot("stuck", "pool", 1)
	f.Acquire("keeper", "table")
	f.AcquireSlot("keeper", "pool", 1)
	f.Acquire("stuck", "table")

	unset := &pb.Request{Op: &pb.Request_Resize{Resize: &pb.ResizeRequest{Lock: "pool"}}}
	_, events := machinetest.Apply(f.Machine, &pb.Command{Kind: &pb.Command_Request{Request: unset}})

	var watched strings.Builder
	for _, e := range events {
		watched.WriteString(formatEvent(e))
	}
	clitest.WantTexts(t, watched.String(), "size-removed", "(caused by the resize of pool)")
}
