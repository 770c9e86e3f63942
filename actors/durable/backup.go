package durable

import (
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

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
	if err := writeSnapshot(ctx, zip, &pb.SnapshotHeader{Format: formatVersion}, state); err != nil {
		return err
	}
	return zip.Close()
}

// Restore creates the data directory of a new one-member cluster from a backup. The directory must
// be empty or not exist, and is not touched if the backup is invalid. Afterwards, open it with the
// same options and add the other members.
//
// A backup has no record of the tokens that were issued after it was taken. All new tokens of all
// locks will be above floor (E4). Set floor well above the highest token that any store has
// accepted, because a job may hold a newer token that it has not used yet.
func Restore(dir string, backup io.Reader, floor lease.Token, o Options) (err error) {
	defer wrap(&err, "restore")
	zip, err := gzip.NewReader(backup)
	if err != nil {
		return fmt.Errorf("not a backup: %w", err)
	}
	// Raise the event revision to the current time in microseconds. No cluster sustains one event
	// per microsecond, so this exceeds every revision of the old cluster and of earlier restores.
	// Their watchers then fail with out_of_range instead of missing events (A4).
	_, restored, err := readSnapshot(zip, uint64(time.Now().UnixMicro()))
	if err != nil {
		return fmt.Errorf("invalid backup: %w", err)
	}
	if resp := restored.Apply(&pb.Command{Kind: &pb.Command_TokenFloor{TokenFloor: int64(floor)}}); resp != nil {
		return resp.GetError()
	}
	j, err := newJournal(dir, o)
	if err != nil {
		return err
	}
	if existing, err := readIdentity(j.dir); err != nil || existing != nil {
		return cmp.Or(err, fmt.Errorf("%s is not empty; choose a new directory", j.dir))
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
	const index, term = 1, 1
	_, transport := raft.NewInmemTransport(j.localAddress())
	config := raft.Configuration{Servers: servers}
	sink, err := store.Create(raft.SnapshotVersionMax, index, term, config, index, transport)
	if err != nil {
		return err
	}
	state := restored.Snapshot()
	defer state.Close()
	if err := writeSnapshot(j.ctx, sink, &pb.SnapshotHeader{Format: formatVersion}, state); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}
