package durable

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// maxRecordBytes is protobuf's limit for a message. A record holds all the values of its lock.
const maxRecordBytes = math.MaxInt32

// snapshot writes the state to disk and deletes the log entries that precede the previous snapshot.
// If ctx ends first, it continues in the background.
func (j *Journal) snapshot(ctx context.Context) (err error) {
	defer wrap(&err, "snapshot")
	if err := j.checkJoined(); err != nil {
		return err
	}
	err = j.await(ctx, func() error { return j.raft.Snapshot().Error() })
	if errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return nil
	}
	return err
}

// takeSnapshots takes a snapshot whenever the FSM asks for one.
func (j *Journal) takeSnapshots() {
	for {
		select {
		case <-j.snapshotDue:
			_ = j.snapshot(j.ctx) // Raft logs a failure and keeps the entries
		case <-j.ctx.Done():
			return
		}
	}
}

// An fsmSnapshot implements raft.FSMSnapshot.
type fsmSnapshot struct {
	journal *Journal
	header  *pb.SnapshotHeader
	state   machine.Snapshot
}

func (s *fsmSnapshot) Persist(sink raft.SnapshotSink) error {
	// Sync the history first. A snapshot lets Raft delete log entries, and after a restart only the
	// entries that follow the snapshot are replayed into the history.
	if history := s.journal.history; history != nil {
		history.Sync() // if its disk has stalled, a gap is better than a log that grows forever
	}
	return writeSnapshot(s.journal.ctx, sink, s.header, s.state)
}

func (s *fsmSnapshot) Release() { s.state.Close() }

// writeSnapshot encodes a snapshot as [pb.SnapshotHeader] describes. It does not close state.
func writeSnapshot(ctx context.Context, out io.Writer, header *pb.SnapshotHeader, state machine.Snapshot) error {
	w := bufio.NewWriter(out)
	if _, err := protodelim.MarshalTo(w, header); err != nil {
		return err
	}
	for ctx.Err() == nil {
		records, err := state.Next()
		if err == io.EOF {
			return w.Flush()
		}
		if err != nil {
			return err
		}
		for _, record := range records {
			n, err := protodelim.MarshalTo(w, record)
			if err != nil {
				return err
			}
			if n > maxRecordBytes {
				return fmt.Errorf("lock %q exceeds 2 GiB; delete some of its values", record.GetLock().GetName())
			}
		}
	}
	return ctx.Err()
}

// readSnapshot decodes a snapshot. It reads to the end of in, where gzip verifies its checksum.
// It raises the event revision to at least minRevision.
func readSnapshot(in io.Reader, minRevision uint64) (*pb.SnapshotHeader, *machine.Machine, error) {
	r := bufio.NewReader(in)
	header := new(pb.SnapshotHeader)
	if err := protodelim.UnmarshalFrom(r, header); err != nil {
		return nil, nil, fmt.Errorf("the snapshot header is corrupt or in an unsupported format: %w", err)
	}
	if err := checkFormat(header.Format); err != nil {
		return nil, nil, err
	}

	var buf bytes.Buffer
	state, err := machine.Restore(func() (*pb.SnapshotRecord, error) {
		record := new(pb.SnapshotRecord)
		err := readRecord(r, &buf, record)
		if engine := record.GetEngine(); engine != nil {
			engine.Revision = max(engine.Revision, minRevision)
		}
		return record, err
	})
	if err != nil {
		return nil, nil, err
	}

	_, err = r.ReadByte()
	if err == nil {
		err = errors.New("data follows the last record")
	}
	if err != io.EOF {
		return nil, nil, fmt.Errorf("reading snapshot: %w", err)
	}
	return header, state, nil
}

// readRecord is like protodelim.UnmarshalFrom, but allocates only as data arrives, so a corrupt
// length cannot exhaust the memory. It uses buf as scratch space.
func readRecord(r *bufio.Reader, buf *bytes.Buffer, record *pb.SnapshotRecord) error {
	size, err := binary.ReadUvarint(r)
	if err != nil {
		return err
	}
	if size > maxRecordBytes {
		return fmt.Errorf("invalid record length %d", size)
	}
	buf.Reset()
	_, err = io.CopyN(buf, r, int64(size))
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	if err != nil {
		return err
	}
	return proto.Unmarshal(buf.Bytes(), record)
}
