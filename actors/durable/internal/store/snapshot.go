package store

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/leasekeeper/lkactor/actors/durable/internal/files"
	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
)

// A snapshot file has three parts: a line of JSON with the exported fields of Snapshot, the state,
// and the CRC-32 of both. It is named after its index, and travels between members as it is.
const (
	snapshotSuffix = ".snap"
	stagedSuffix   = ".tmp"
	// snapshotSyncBytes is how much of a snapshot is written between syncs.
	snapshotSyncBytes = 4 << 20
	// maxSnapshotHeaderBytes limits the first line.
	maxSnapshotHeaderBytes = 16 << 20
)

// A Snapshot is a file with the state after a log entry.
type Snapshot struct {
	Position
	Members *member.Table

	path string
	size int64
}

// Size returns the size of the file in bytes.
func (s Snapshot) Size() int64 { return s.size }

// Metadata returns the snapshot as Raft sees it, which is without the state.
func (s Snapshot) Metadata() *raftpb.Snapshot {
	return &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
		Term:      &s.Term,
		Index:     &s.Index,
		ConfState: s.Members.ConfState(),
	}}
}

// ReadState calls read with the state. The checksum was verified when the file was written, or when
// the directory was opened.
func (s Snapshot) ReadState(read func(io.Reader) error) error {
	file, err := os.Open(s.path)
	if err != nil {
		return err
	}
	defer file.Close()
	in := bufio.NewReader(io.LimitReader(file, s.size-crc32.Size))
	_, err = in.ReadBytes('\n')
	if err == nil {
		err = read(in)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", s.path, err)
	}
	return nil
}

// Discard deletes a snapshot from [Store.ReceiveSnapshot], unless it has been installed.
func (s Snapshot) Discard() {
	_ = os.Remove(s.path) // on failure, the next start deletes it
}

func snapshotPath(dir string, index uint64) string {
	return filepath.Join(dir, fmt.Sprintf("%020d%s", index, snapshotSuffix))
}

// listSnapshots returns the paths of the snapshots in dir, oldest first.
func listSnapshots(dir string) ([]string, error) { return listFiles(dir, snapshotSuffix) }

// listFiles returns the sorted paths of the files in dir whose names are a number and a suffix. Any
// other file is a user's, and must not be deleted. The directory need not exist.
func listFiles(dir, suffix string) (paths []string, err error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		stem, hasSuffix := strings.CutSuffix(e.Name(), suffix)
		if hasSuffix && isNumber(stem) {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths, err
}

// verifySnapshot checks the checksum of a snapshot file, and decodes its first line.
func verifySnapshot(path string) (Snapshot, error) {
	file, err := os.Open(path)
	if err != nil {
		return Snapshot{}, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return Snapshot{}, err
	}

	sum := crc32.NewIEEE()
	if _, err := io.Copy(sum, io.LimitReader(file, info.Size()-crc32.Size)); err != nil {
		return Snapshot{}, err
	}
	var want uint32
	if err := binary.Read(file, binary.BigEndian, &want); err != nil || want != sum.Sum32() {
		return Snapshot{}, corrupt(path, errWrongChecksum)
	}

	s := Snapshot{path: path, size: info.Size()}
	header := io.NewSectionReader(file, 0, maxSnapshotHeaderBytes)
	if err := json.NewDecoder(header).Decode(&s); err != nil || s.Members == nil {
		return Snapshot{}, corrupt(path, errors.New("the first line is invalid"))
	}
	return s, nil
}

// encodeSnapshot writes the three parts of a snapshot file.
func encodeSnapshot(out io.Writer, s Snapshot, writeState func(io.Writer) error) error {
	sum := crc32.NewIEEE()
	summed := io.MultiWriter(out, sum)
	if err := json.NewEncoder(summed).Encode(s); err != nil {
		return err
	}
	if err := writeState(summed); err != nil {
		return err
	}
	return binary.Write(out, binary.BigEndian, sum.Sum32())
}

// stageSnapshot writes a snapshot file under a temporary name in dir, syncs it and verifies it.
func stageSnapshot(dir string, write func(io.Writer) error) (s Snapshot, err error) {
	if err := files.MakeDir(dir); err != nil {
		return s, err
	}
	file, err := os.CreateTemp(dir, "*"+stagedSuffix)
	if err != nil {
		return s, err
	}
	err = write(&files.SyncWriter{File: file, Interval: snapshotSyncBytes})
	if err == nil {
		err = files.Sync(file)
	}
	closeErr := file.Close()
	if err == nil {
		err = closeErr
	}
	if err == nil {
		s, err = verifySnapshot(file.Name())
	}
	if err != nil {
		_ = os.Remove(file.Name()) // on failure, the next start deletes it
	}
	return s, err
}

// publish gives a staged snapshot its final name, durably.
func (s Snapshot) publish() (Snapshot, error) {
	dir := filepath.Dir(s.path)
	staged := s.path
	s.path = snapshotPath(dir, s.Index)
	if err := os.Rename(staged, s.path); err != nil {
		return Snapshot{}, err
	}
	return s, files.SyncDir(dir)
}
