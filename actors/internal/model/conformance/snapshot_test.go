package conformance

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/actors/internal/model/randomlog"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// TestRestoredMachineMatches checks that snapshots lose nothing observable (P1).
func TestRestoredMachineMatches(t *testing.T) {
	t.Parallel()
	checkLiveLogs(t, 12, func(log []*pb.Command) error {
		_, err := checkRestores(log, 0)
		return err
	})
}

// TestSnapshotInSteps adds idle sessions to each log, so that a snapshot takes more than one step.
func TestSnapshotInSteps(t *testing.T) {
	if testing.Short() {
		t.Skip("a snapshot in steps needs a large state")
	}
	t.Parallel()
	var padding []*pb.Command
	for i := range 508 {
		cmd := randomlog.Command(0, "", &pb.OpenSessionRequest{Name: "idle"})
		cmd.NewSessionId = fmt.Sprint("idle", i)
		padding = append(padding, cmd)
	}
	isList := func(cmd *pb.Command) bool { return cmd.GetRequest().GetListSessions() != nil }
	maxSteps := 0
	checkLiveLogs(t, 2, func(log []*pb.Command) error {
		log = slices.DeleteFunc(slices.Clone(log), isList) // paging through the padding is slow
		padded := slices.Insert(log, min(5, len(log)), padding...)
		steps, err := checkRestores(padded, len(padding))
		maxSteps = max(maxSteps, steps)
		return err
	})
	if maxSteps < 2 {
		t.Error("no snapshot took more than one step; add more idle sessions")
	}
}

// checkRestores runs log twice and compares the outcomes. The first run is uninterrupted. In the
// second, starting at index from, the machine is repeatedly replaced by one restored from its
// snapshot. Commands continue while each snapshot is read, and the restored machine runs those
// commands again. checkRestores returns the largest number of steps that a snapshot took.
func checkRestores(log []*pb.Command, from int) (maxSteps int, err error) {
	var want []outcome
	original := &recorder{machine: newLive()}
	for _, cmd := range log {
		want = append(want, original.apply(cmd))
	}

	current := &recorder{machine: newLive()}
	next := 0
	run := func(n int) {
		end := min(next+n, len(log))
		for ; next < end && err == nil; next++ {
			got := current.apply(log[next])
			if diff := compareOutcomes(got, want[next]); diff != nil {
				err = fmt.Errorf("command %d: %w", next, diff)
			}
		}
	}
	rng := rand.New(rand.NewPCG(1, 1))

	run(from)
	for next < len(log) && err == nil {
		start := next
		revision := current.revision
		usage := usageOf(current.machine)
		calls := 0
		restored, restoreErr := restore(current.machine.Snapshot(), func() {
			run(rng.IntN(10))
			calls++
		})
		if restoreErr != nil {
			return 0, fmt.Errorf("snapshot before command %d: %w", start, restoreErr)
		}
		if got := usageOf(restored); !slices.Equal(got, usage) {
			return 0, fmt.Errorf("snapshot before command %d: got usage %+v, want %+v", start, got, usage)
		}
		current = &recorder{restored, revision}
		next = start
		maxSteps = max(maxSteps, calls-1) // the last call only reports io.EOF
		run(1 + rng.IntN(30))
	}
	return maxSteps, err
}

// usageOf returns what counts against the quotas of the users in the random logs. A restore
// computes that anew.
func usageOf(m *machine.Machine) []machine.Usage {
	return []machine.Usage{m.Usage(""), m.Usage("alice"), m.Usage("bob"), m.Usage("mallory")}
}

// restore reads and closes snapshot, and builds a machine from it. It calls beforeStep before each
// call to Next.
func restore(snapshot machine.Snapshot, beforeStep func()) (*machine.Machine, error) {
	defer snapshot.Close()
	var records []*pb.SnapshotRecord
	for {
		beforeStep()
		step, err := snapshot.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		records = append(records, step...)
	}
	// The schema allows any order after the first record.
	rest := records[1:]
	rng := rand.New(rand.NewPCG(1, 1))
	rng.Shuffle(len(rest), func(i, j int) { rest[i], rest[j] = rest[j], rest[i] })

	return machine.Restore(func() (*pb.SnapshotRecord, error) {
		if len(records) == 0 {
			return nil, io.EOF
		}
		data, err := proto.Marshal(records[0])
		if err != nil {
			return nil, err
		}
		records = records[1:]
		record := &pb.SnapshotRecord{}
		err = proto.Unmarshal(data, record)
		return record, err
	})
}
