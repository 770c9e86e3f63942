package apply

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file encodes the engine's state for snapshots and backups: a header, followed by a stream of
// protobuf records, each prefixed with its size.

const (
	// encodingVersion is the version of the state in snapshots and backups. Backups must stay
	// readable, so it is independent of the format of the data directory.
	encodingVersion = 3
	// maxRecordBytes is protobuf's limit for a message. A record holds all the values of its lock.
	maxRecordBytes = math.MaxInt32
)

// WriteInitial writes the state of a new cluster, as its first snapshot has it.
func WriteInitial(out io.Writer, state *machine.Machine) error {
	records := state.Snapshot()
	defer records.Close()
	return writeState(context.Background(), out, &pb.SnapshotHeader{Format: encodingVersion}, records)
}

// writeState encodes a state as [pb.SnapshotHeader] describes. It does not close state.
func writeState(ctx context.Context, out io.Writer, header *pb.SnapshotHeader, state machine.Snapshot) error {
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

// readState decodes the output of writeState. It reads to the end of in, where gzip verifies its
// checksum. It raises the event revision to at least minRevision.
func readState(in io.Reader, minRevision uint64) (*pb.SnapshotHeader, *machine.Machine, error) {
	r := bufio.NewReader(in)
	header := new(pb.SnapshotHeader)
	if err := protodelim.UnmarshalFrom(r, header); err != nil {
		return nil, nil, fmt.Errorf("the snapshot header is corrupt or in an unsupported format: %w", err)
	}
	if header.Format == 0 {
		return nil, nil, errors.New("the format version is missing")
	}
	if header.Format != encodingVersion {
		return nil, nil, fmt.Errorf("unsupported format %[1]d: this lkactor supports only format %[2]d; "+
			"use a release that supports format %[1]d", header.Format, encodingVersion)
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
