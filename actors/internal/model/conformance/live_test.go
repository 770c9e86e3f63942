package conformance

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/leasekeeper/lkactor/actors/internal/model/randomlog"
	"github.com/leasekeeper/lkactor/actors/internal/model/reference"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/machine/machinetest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/query"
)

// TestLiveMatchesModel compares every response with the model's, and the state implied by the
// event stream with the model's state.
func TestLiveMatchesModel(t *testing.T) {
	t.Parallel()
	if reference.ClusterVersion != machine.ClusterVersion {
		t.Fatalf("the model has cluster version %d, the engine %d", reference.ClusterVersion, machine.ClusterVersion)
	}
	reached := map[string]int{}
	checkLiveLogs(t, 50, func(log []*pb.Command) error {
		engine := &recorder{machine: newLive()}
		model := reference.NewLive()
		state := newEventState()
		model.Reached = reached
		for i, cmd := range log {
			got := engine.apply(cmd)
			countOutcome(reached, got)
			if err := checkResponse(model, cmd, model.Apply(cmd), got); err != nil {
				return fmt.Errorf("command %d: %w", i, err)
			}
			if err := state.apply(model, got.events); err != nil {
				return fmt.Errorf("command %d: %w", i, err)
			}
			isCheckpoint := i%10 == 0 || i == len(log)-1
			if !isCheckpoint {
				continue
			}
			if err := state.compare(model); err != nil {
				return fmt.Errorf("command %d: %w", i, err)
			}
		}
		return nil
	})
	checkRequests(t, reached)
	if fullSize && !testing.Short() {
		checkCoverage(t, reached)
	}
}

// checkLiveLogs runs check on n logs of every profile.
func checkLiveLogs(t *testing.T, n uint64, check func([]*pb.Command) error) {
	t.Helper()
	checkProfiles(t, n, randomlog.LiveProfiles, check)
}

func checkProfiles(t *testing.T, n uint64, profiles []randomlog.LiveProfile, check func([]*pb.Command) error) {
	t.Helper()
	for _, seed := range seeds(n) {
		for _, p := range profiles {
			if log, err := checkAndShrink(randomlog.Commands(seed, p), check); err != nil {
				var text strings.Builder
				for i, cmd := range log {
					fmt.Fprintf(&text, "%4d  %.300s\n", i, cmd)
				}
				t.Fatalf("profile %q, seed %d: %v\n%s", p.Name, seed, err, &text)
			}
		}
	}
}

// outcome is everything observable about one command.
type outcome struct {
	response *pb.Response
	events   []*pb.Event
	revision uint64 // after the command
}

// newLive returns a live machine in which a late read of an actor's response gives nonsense.
func newLive() *machine.Machine { return machinetest.SpoilResponses(machine.NewLive()) }

// recorder pairs a machine's responses with its events.
type recorder struct {
	machine  *machine.Machine
	revision uint64
}

func (r *recorder) apply(cmd *pb.Command) outcome {
	var events []*pb.Event
	response := allPages(cmd, func(cmd *pb.Command) *pb.Response {
		resp, caused := machinetest.Apply(r.machine, cmd)
		events = append(events, caused...)
		// A server logs no queries, but a generated log has them.
		if req := cmd.GetRequest(); req != nil && resp == nil {
			resp, _ = query.Answer(r.machine.Reader(), req, r.machine.Now(), access.Local())
		}
		return resp
	})
	r.revision += uint64(len(events))
	return outcome{response: response, events: events, revision: r.revision}
}

// allPages applies cmd. For a list request, it follows the cursors and merges the pages.
func allPages(cmd *pb.Command, apply func(*pb.Command) *pb.Response) *pb.Response {
	resp := proto.CloneOf(apply(cmd))
	for list := resp.GetListLocks(); list.GetNextCursor() != ""; {
		cmd = proto.CloneOf(cmd)
		cmd.GetRequest().GetListLocks().Cursor = list.NextCursor
		list.NextCursor = ""
		proto.Merge(resp, apply(cmd))
	}
	for list := resp.GetListSessions(); list.GetNextCursor() != ""; {
		cmd = proto.CloneOf(cmd)
		cmd.GetRequest().GetListSessions().Cursor = list.NextCursor
		list.NextCursor = ""
		proto.Merge(resp, apply(cmd))
	}
	return resp
}

// checkResponse compares the response to cmd with the model's, which is want. The model omits error
// messages, cycles, root blockers and revisions, so those are taken from got. Cycles are validated
// separately.
func checkResponse(model *reference.Live, cmd *pb.Command, want *pb.Response, got outcome) error {
	want = proto.CloneOf(want)
	if e := want.GetError(); e != nil {
		e.Message = cmp.Or(got.response.GetError().GetMessage(), "any non-empty message")
	}
	if acquire := want.GetAcquire(); acquire.GetStatus() == pb.AcquireStatus_ACQUIRE_STATUS_DEADLOCK {
		acquire.Cycle = got.response.GetAcquire().GetCycle()
		if err := model.CheckCycle(cmd.GetRequest().GetAcquire().SessionId, acquire.Cycle); err != nil {
			return fmt.Errorf("response %v: %w", got.response, err)
		}
	}
	if chain := want.GetGetWaitChain(); chain != nil {
		chain.Roots = got.response.GetGetWaitChain().GetRoots()
		chain.RootCount = got.response.GetGetWaitChain().GetRootCount()
		if (len(chain.Roots) > 0) != (len(chain.Links) > 0) {
			return fmt.Errorf("response %v: want a root blocker exactly if the session is waiting", got.response)
		}
	}
	// Range visits only the field that is set, which is the result.
	for _, value := range want.ProtoReflect().Range {
		result := value.Message()
		resultType := result.Descriptor()
		if revisionField := resultType.Fields().ByName("revision"); revisionField != nil {
			result.Set(revisionField, protoreflect.ValueOfUint64(got.revision))
		}
	}
	if !proto.Equal(got.response, want) {
		return fmt.Errorf("\n got %v\nwant %v", got.response, want)
	}
	return nil
}

// compareOutcomes returns an error unless two runs of a command had identical outcomes.
func compareOutcomes(got, want outcome) error {
	if !proto.Equal(got.response, want.response) {
		return fmt.Errorf("\n got %v\nwant %v", got.response, want.response)
	}
	return compareEvents(got.events, want.events)
}

func compareEvents(got, want []*pb.Event) error {
	for i := range min(len(got), len(want)) {
		if !proto.Equal(got[i], want[i]) {
			return fmt.Errorf("\n got event %v\nwant event %v", got[i], want[i])
		}
	}
	if len(got) != len(want) {
		return fmt.Errorf("got %d events, want %d", len(got), len(want))
	}
	return nil
}
