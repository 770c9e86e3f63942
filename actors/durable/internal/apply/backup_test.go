package apply

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/actors/internal/model/randomlog"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func backUp(t *testing.T, state *machine.Machine) io.Reader {
	var backup bytes.Buffer
	must(t, WriteBackup(t.Context(), &backup, state.Snapshot()))
	return &backup
}

// stateWithTokens returns a state in which the idle lock L has issued the tokens 1 to n.
func stateWithTokens(t *testing.T, n int64) *machine.Machine {
	state := machine.NewLive()
	session := uuid.NewString()
	do := func(op proto.Message) {
		cmd := randomlog.Command(0, "", op)
		if cmd.GetRequest().GetOpenSession() != nil {
			cmd.NewSessionId = session
		}
		if err := state.Apply(cmd).GetError(); err != nil {
			t.Fatal(err)
		}
	}
	do(&pb.OpenSessionRequest{Name: "job", Ttl: durationpb.New(time.Hour)})
	for token := int64(1); token <= n; token++ {
		do(&pb.AcquireRequest{SessionId: session, Seq: uint64(token), Lock: "L"})
		do(&pb.ReleaseRequest{SessionId: session, Lock: "L", Token: token})
	}
	return state
}

func TestE4_RestoreRefusesAFloorBelowAnyToken(t *testing.T) {
	const highest = 3
	dropped := stateWithTokens(t, highest)
	dropped.Apply(&pb.Command{Kind: &pb.Command_DropLocks_{DropLocks: &pb.Command_DropLocks{Locks: []string{"L"}}}})
	records, err := dropped.Snapshot().Next()
	must(t, err)
	if n := records[0].GetEngine().LockCount; n != 0 {
		t.Fatalf("%d locks are left after the drop", n)
	}
	raised := machine.NewLive()
	raised.Apply(floorCommand(highest))

	for name, state := range map[string]*machine.Machine{
		"an idle lock":     stateWithTokens(t, highest),
		"a dropped lock":   dropped,
		"an earlier floor": raised,
	} {
		t.Run(name, func(t *testing.T) {
			_, err := ReadBackup(backUp(t, state), highest-1)
			wantError(t, err, "below token 3")
			restored, err := ReadBackup(backUp(t, state), highest)
			must(t, err)
			if restored.Floor != highest {
				t.Errorf("floor = %d, want %d", restored.Floor, highest)
			}
		})
	}
}

// The last command may have been stamped by a leader whose clock was ahead of this machine's.
func TestE4_AutoFloorIsNotBehindTheLastCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)))
		state := machine.NewLive()
		tick := &pb.Command_Tick{WallTime: timestamppb.Now(), NewLeader: true}
		state.Apply(&pb.Command{Kind: &pb.Command_Tick_{Tick: tick}})
		last := floorCommand(1)
		last.Time = int64(time.Hour)
		state.Apply(last)
		early := backUp(t, state)
		inTime := backUp(t, state)

		time.Sleep(time.Hour - time.Microsecond)
		_, err := ReadBackup(early, machine.AutoTokenFloor)
		wantError(t, err, "the backup was taken at 2030-01-01T01:00:00Z")
		time.Sleep(time.Microsecond)
		restored, err := ReadBackup(inTime, machine.AutoTokenFloor)
		must(t, err)
		if restored.Floor != lease.Token(time.Now().UnixMicro()) || !restored.Taken.Equal(time.Now()) {
			t.Errorf("got the floor %d and the time %v", restored.Floor, restored.Taken)
		}
	})
}

// A stubSnapshot has no records, and returns err instead.
type stubSnapshot struct {
	err    error
	closed bool
}

func (s *stubSnapshot) Next() ([]*pb.SnapshotRecord, error) { return nil, s.err }
func (s *stubSnapshot) Close()                              { s.closed = true }

func TestInterruptedBackupFailsAndClosesItsSnapshot(t *testing.T) {
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	stopped := errors.New("the engine has stopped")
	for _, test := range []struct {
		ctx        context.Context
		next, want error
	}{
		{canceled, io.EOF, context.Canceled},
		{t.Context(), stopped, stopped},
	} {
		state := &stubSnapshot{err: test.next}
		if err := WriteBackup(test.ctx, io.Discard, state); !errors.Is(err, test.want) || !state.closed {
			t.Errorf("got %v and closed=%v, want %v and a closed snapshot", err, state.closed, test.want)
		}
	}
}
