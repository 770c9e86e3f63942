package inspect

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli/clitest"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A convoy is a service that answers queries about a fixed state, and counts them.
type convoy struct {
	*machine.Machine
	queries int
}

func (c *convoy) RoundTrip(_ context.Context, req *pb.Request) (*pb.Response, error) {
	c.queries++
	return clitest.Answer(c.Machine, req), nil
}

// add opens a session that acquires locks. The lock "pool" is shared.
func (c *convoy) add(name string, locks ...string) { c.addLabeled(name, nil, locks...) }

func (c *convoy) addLabeled(name string, labels map[string]string, locks ...string) {
	id := fmt.Sprint("id", c.Stats().SessionsOpened)
	apply := func(req *pb.Request) { c.Apply(&pb.Command{NewSessionId: id, Kind: &pb.Command_Request{Request: req}}) }
	open := &pb.OpenSessionRequest{Name: name, Metadata: labels}
	apply(&pb.Request{Op: &pb.Request_OpenSession{OpenSession: open}})
	for i, lock := range locks {
		req := &pb.AcquireRequest{SessionId: id, Seq: uint64(i + 1), Lock: lock}
		if lock == "pool" {
			req.Mode = pb.Mode_MODE_SHARED
		}
		apply(&pb.Request{Op: &pb.Request_Acquire{Acquire: req}})
	}
}

func TestWhyShortensAConvoy(t *testing.T) {
	service := &convoy{Machine: machine.NewLive()}
	service.add("slow", "table", "link0")
	for i := range 200 {
		service.add("job", fmt.Sprint("own", i))
		service.add(fmt.Sprint("chained", i), fmt.Sprint("link", i+1), fmt.Sprint("link", i))
	}
	for range 3000 {
		service.add("job", "pool", "table")
	}
	c := client.New(service)
	defer c.Close()

	for name, omission := range map[string]string{
		"table":      "2,946 more waiting sessions",
		"job":        "3,161 more sessions with this name",
		"pool":       "more lines of holders and waits",
		"chained199": "at least 360 more lines of holders and waits",
	} {
		t.Run(name, func(t *testing.T) {
			service.queries = 0
			short := newWaitTree(NewWhy(), c, false)
			if err := short.build(t.Context(), name, false, false); err != nil {
				t.Fatal(err)
			}
			text := short.text.String()
			if strings.Count(text, "\n") > 70 || !strings.Contains(text, omission+" not shown; add --all") {
				t.Errorf("want at most 70 lines that mention %q, got\n%s", omission, text)
			}
			if short.blocker == nil || short.blocker.session().Name != "slow" {
				t.Errorf("the root blocker is %v, want slow", short.blocker)
			}
			if service.queries > 150 {
				t.Errorf("sent %d queries, want at most 150", service.queries)
			}

			full := newWaitTree(NewWhy(), c, true)
			if err := full.build(t.Context(), name, false, false); err != nil {
				t.Fatal(err)
			}
			if text := full.text.String(); strings.Count(text, "\n") < 400 || strings.Contains(text, "--all") {
				t.Errorf("with --all, got\n%s", text)
			}
		})
	}
}

func TestWhyAcceptsTheNameOfAGraphsRun(t *testing.T) {
	service := &convoy{Machine: machine.NewLive()}
	run := func(id string) map[string]string {
		return map[string]string{pb.MetadataGraphName: "warehouse", pb.MetadataGraphID: id}
	}
	service.add("backup", "orders")
	service.addLabeled("runs/warehouse/jan-1", run("jan-1"), "runs/warehouse")
	service.addLabeled("warehouse/jan-1/load", run("jan-1"), "orders")
	service.addLabeled("runs/warehouse/jan-10", run("jan-10"), "runs/warehouse")
	c := client.New(service)
	defer c.Close()

	for name, want := range map[string]string{"warehouse/jan-1": "backup", "warehouse/jan-10": "runs/warehouse/jan-1"} {
		tree := newWaitTree(NewWhy(), c, false)
		check(t, tree.build(t.Context(), name, false, false))
		if tree.blocker == nil || tree.blocker.session().Name != want {
			t.Errorf("the root blocker of %s is %v, want %s:\n%s", name, tree.blocker, want, &tree.text)
		}
	}
	if s, err := findSubject(t.Context(), c, "warehouse/jan", false, false); err != nil || !s.isEmpty() {
		t.Errorf("a part of a run's name has found %v, %v", s, err)
	}
}

func TestWhyHintsAtEachPossibleKindOfName(t *testing.T) {
	for _, only := range []struct{ session, lock bool }{{}, {session: true}, {lock: true}} {
		text := notInUseError(NewWhy(), "x", only.session, only.lock).Error()
		offersLock := strings.Contains(text, "explain --lock x")
		offersClient := strings.Contains(text, "explain --session x")
		if strings.Contains(text, "in its client's backlog") != offersClient {
			t.Errorf("want the backlog mentioned exactly if the name may be a job's: %s", text)
		}
		if offersLock == only.session || offersClient == only.lock {
			t.Errorf("%+v: got %q", only, text)
		}
	}
}

func TestWhyIgnoresWhatBlocksAYoungerHolder(t *testing.T) {
	service := &convoy{Machine: machine.NewLive()}
	c := client.New(service)
	defer c.Close()
	wantNoBlocker := func(name string) {
		t.Helper()
		if got := why(t, c, name); strings.Contains(got, "blocked by") {
			t.Errorf("want no root blocker for %s, got\n%s", name, got)
		}
	}

	service.add("hung", "pool")
	service.add("healthy", "deploy")
	service.add("younger", "pool", "deploy")
	wantNoBlocker("pool")

	service.add("writer")
	exclusive := &pb.AcquireRequest{SessionId: "id3", Seq: 1, Lock: "pool"}
	service.Apply(&pb.Command{Kind: &pb.Command_Request{Request: &pb.Request{Op: &pb.Request_Acquire{Acquire: exclusive}}}})
	wantNoBlocker("hung")
	clitest.WantTexts(t, why(t, c, "pool"), "blocked by hung", "deploy is held by healthy")
	clitest.WantTexts(t, why(t, c, "writer"), "blocked by hung")
	clitest.WantTexts(t, why(t, c, "younger"), "blocked by healthy")
}
