package apply

import (
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A backup is a compressed snapshot. The cluster that it came from has issued further fencing
// tokens and event revisions since, so reading one raises both, and the restored cluster repeats
// neither.

// WriteBackup writes a compressed snapshot and closes state.
func WriteBackup(ctx context.Context, out io.Writer, state machine.Snapshot) error {
	defer state.Close()
	zip := gzip.NewWriter(out)
	header := &pb.SnapshotHeader{Format: encodingVersion, BackupTime: timestamppb.Now()}
	if err := writeState(ctx, zip, header, state); err != nil {
		return err
	}
	return zip.Close()
}

// A Restored is the state with which a restored cluster begins.
type Restored struct {
	State *machine.Machine
	Floor lease.Token // all new tokens are above it (E4)
	Taken time.Time   // when the backup was taken
}

// PoolSizes returns the sizes that admins have stored for pools, by lock (N16).
func (r *Restored) PoolSizes() map[string]int {
	sizes := make(map[string]int)
	state := r.State.Reader()
	for lock := range state.SizedLocks("") {
		sizes[lock] = int(state.Lock(lock).Size.Slots)
	}
	return sizes
}

// ReadBackup restores a backup. setting is the token floor: a number, or machine.AutoTokenFloor to
// take it from the clock.
func ReadBackup(backup io.Reader, setting lease.Token) (*Restored, error) {
	zip, err := gzip.NewReader(backup)
	if err != nil {
		return nil, fmt.Errorf("not a backup: %w", err)
	}
	// Raise the event revision to the current time in microseconds. No cluster sustains one event
	// per microsecond, so this exceeds every revision of the old cluster and of earlier restores.
	// Their watchers then fail with out_of_range instead of missing events (A4).
	header, state, err := readState(zip, uint64(time.Now().UnixMicro()))
	if err != nil {
		return nil, fmt.Errorf("invalid backup: %w", err)
	}
	floor, err := restoredFloor(setting, header, state)
	if err != nil {
		return nil, err
	}
	restored := &Restored{State: state, Floor: floor, Taken: backupTime(header, state)}
	// Recover also revokes every lease and cancels every queued request, so that a client that was
	// left running loses the locks that it had at the time of the backup.
	state.Recover(floor)
	return restored, nil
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
