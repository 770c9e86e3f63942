package durable

import (
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// Backup writes the current state to out for [Restore], without pausing requests. It works on any
// member that has a leader, but a follower's state may lag. Concurrent backups run one at a time.
func (j *Journal) Backup(ctx context.Context, out io.Writer) (err error) {
	defer wrap(&err, "backup")
	if err := j.checkJoined(); err != nil {
		return err
	}
	if j.leaderName() == "" || j.fsm.currentTerm() == nil {
		return pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "member %q has no leader or is still catching up", j.Member())
	}

	if err := j.backingUp.Acquire(ctx, 1); err != nil {
		return err
	}
	defer j.backingUp.Release(1)
	state, err := j.replica.Snapshot()
	if err != nil {
		return err
	}
	return writeBackup(ctx, out, state)
}

// writeBackup writes a compressed snapshot and closes state.
func writeBackup(ctx context.Context, out io.Writer, state machine.Snapshot) error {
	defer state.Close()
	zip := gzip.NewWriter(out)
	header := &pb.SnapshotHeader{Format: formatVersion, BackupTime: timestamppb.Now()}
	if err := writeSnapshot(ctx, zip, header, state); err != nil {
		return err
	}
	return zip.Close()
}

// Restore creates the data directory of a new one-member cluster from a backup, and returns its
// token floor. The directory must be empty or not exist, and is not touched if Restore refuses its
// arguments. Afterwards, open it with the same Options.Member and add the other members.
//
// A backup has no record of later grants, so stop all jobs first. The restored leases are revoked,
// and the restored requests are canceled (E4).
//
// All new tokens will be above the floor. With actors.AutoTokenFloor, it comes from the clock,
// which must not be behind the time of the backup. Otherwise it is the given number, which must be
// above every token that the old service has issued. Restore refuses a floor below a token in the
// backup.
func Restore(dir string, backup io.Reader, setting lease.Token, o Options) (floor lease.Token, err error) {
	defer wrap(&err, "restore")
	zip, err := gzip.NewReader(backup)
	if err != nil {
		return 0, fmt.Errorf("not a backup: %w", err)
	}
	// Raise the event revision to the current time in microseconds. No cluster sustains one event
	// per microsecond, so this exceeds every revision of the old cluster and of earlier restores.
	// Their watchers then fail with out_of_range instead of missing events (A4).
	header, restored, err := readSnapshot(zip, uint64(time.Now().UnixMicro()))
	if err != nil {
		return 0, fmt.Errorf("invalid backup: %w", err)
	}

	floor, err = restoredFloor(setting, header, restored)
	if err != nil {
		return 0, err
	}
	restored.Recover(floor)
	if err := createFrom(dir, restored, o); err != nil {
		return 0, err
	}
	return floor, nil
}

// restoredFloor returns the token floor for the state from a backup, or an error if the setting is
// evidently unsafe.
func restoredFloor(setting lease.Token, header *pb.SnapshotHeader, state *machine.Machine) (lease.Token, error) {
	highest := state.HighestToken()
	if setting != machine.AutoTokenFloor {
		if err := machine.CheckTokenFloor(setting); err != nil {
			return 0, err
		}
		if setting < highest {
			return 0, fmt.Errorf("the token floor %d is below token %d in the backup, and later tokens are higher "+
				"still; use the floor auto, or a number well above every token in use", setting, highest)
		}
		return setting, nil
	}

	now := time.Now()
	floor, err := machine.ClockTokenFloor(now)
	if err != nil {
		return 0, err
	}
	if taken := backupTime(header, state); now.Before(taken) {
		return 0, fmt.Errorf("the clock says %s, but the backup was taken at %s; set the clock, because the token "+
			"floor auto comes from it", now.UTC().Format(time.RFC3339Nano), taken.UTC().Format(time.RFC3339Nano))
	}
	if floor < highest {
		return 0, fmt.Errorf("the token floor auto is %d, which is below token %d in the backup; "+
			"set the floor to a number well above every token in use", floor, highest)
	}
	return floor, nil
}

// backupTime returns the later of the times of a backup and of its last command. The first is
// optional, and the two may come from different machines.
func backupTime(header *pb.SnapshotHeader, state *machine.Machine) time.Time {
	taken := header.BackupTime.AsTime()
	if epoch := state.Epoch(); epoch != nil {
		if last := epoch.Add(time.Duration(state.Now())); last.After(taken) {
			return last
		}
	}
	return taken
}

// createFrom creates the data directory of a one-member cluster with the given state.
func createFrom(dir string, restored *machine.Machine, o Options) (err error) {
	j, err := newJournal(dir, o)
	if err != nil {
		return err
	}
	existing, err := readIdentity(j.dir)
	if err != nil {
		return err
	}
	if existing != nil {
		return fmt.Errorf("%s is not empty; choose a new directory", j.dir)
	}

	if err := j.openStore(true); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, j.store.Close()) }()

	self := newIdentity(j.Member())
	j.id = self.ID
	self.Cluster = uuid.New() // members of the old cluster may still be running
	self.Initial = []raft.Server{{ID: j.id, Address: j.localAddress()}}
	if err := j.writeFirstSnapshot(self.Initial, restored); err != nil {
		return err
	}
	return self.write(j.dir) // last, so that Open refuses an incomplete directory
}

func (j *Journal) writeFirstSnapshot(servers []raft.Server, restored *machine.Machine) error {
	store, err := newSnapshotStore(j, hclog.NewNullLogger())
	if err != nil {
		return err
	}
	const (
		index = 1
		term  = 1
	)
	_, transport := raft.NewInmemTransport(j.localAddress())
	config := raft.Configuration{Servers: servers}
	sink, err := store.Create(raft.SnapshotVersionMax, index, term, config, index, transport)
	if err != nil {
		return err
	}

	state := restored.Snapshot()
	defer state.Close()
	if err := writeSnapshot(j.ctx, sink, &pb.SnapshotHeader{Format: formatVersion}, state); err != nil {
		cancelErr := sink.Cancel()
		return errors.Join(err, cancelErr)
	}
	return sink.Close()
}
