package durable

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/leasekeeper/lkactor/actors/durable/internal/disk"
	"github.com/leasekeeper/lkactor/actors/durable/internal/files"
	"github.com/leasekeeper/lkactor/sequencer/machine"
)

// A storedSnapshot is the directory of a finished snapshot.
type storedSnapshot struct {
	Position // from the directory's name, so it is known even if the metaFile is corrupt

	dir  string
	meta snapshotMeta
	err  error // set if the metaFile is corrupt
}

// A snapshotMeta is the content of a metaFile.
type snapshotMeta struct {
	raft.SnapshotMeta
	CRC []byte // of the stateFile
}

// listSnapshots returns the snapshots in a data directory, newest first. Unlike Raft's store, it
// needs no writable disk, verifies the metadata, and includes snapshots whose metadata is corrupt.
func listSnapshots(dataDir string) ([]storedSnapshot, error) {
	entries, err := os.ReadDir(filepath.Join(dataDir, snapshotDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var snapshots []storedSnapshot
	for _, e := range entries {
		if !e.IsDir() || strings.HasSuffix(e.Name(), tmpSuffix) {
			continue
		}
		s := storedSnapshot{dir: filepath.Join(dataDir, snapshotDir, e.Name())}
		path := filepath.Join(s.dir, metaFile)
		data, err := os.ReadFile(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		decodeErr := s.decode(data) // sets the position even if the file is missing
		problem := cmp.Or(err, decodeErr)
		if problem != nil {
			s.err = fmt.Errorf("%s: %w: %w", path, ErrCorrupt, problem)
		}
		snapshots = append(snapshots, s)
	}
	slices.SortFunc(snapshots, func(a, b storedSnapshot) int {
		return cmp.Or(b.compare(a.Position), cmp.Compare(b.dir, a.dir))
	})
	return snapshots, nil
}

// decode sets the position, and the metadata from the content of the metaFile.
func (s *storedSnapshot) decode(data []byte) error {
	name := filepath.Base(s.dir)
	if _, err := fmt.Sscanf(name, "%d-%d-", &s.Term, &s.Index); err != nil {
		return errors.New("the directory's name is not that of a snapshot")
	}
	if err := decodeChecked(data, &s.meta); err != nil {
		return err
	}
	// This also protects the position in a file that has no checksum.
	matchesName := s.meta.ID == name && s.meta.Term == s.Term && s.meta.Index == s.Index
	if !matchesName {
		return errors.New("it does not match the directory's name")
	}
	return nil
}

// load verifies and decodes the state.
func (s *storedSnapshot) load() (*machine.Machine, error) {
	if s.err != nil {
		return nil, s.err
	}
	path := filepath.Join(s.dir, stateFile)
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	defer file.Close()

	hash := crc64.New(crc64.MakeTable(crc64.ECMA))
	_, state, err := readSnapshot(io.TeeReader(file, hash), 0)
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %w", path, ErrCorrupt, err)
	}
	if !bytes.Equal(hash.Sum(nil), s.meta.CRC) {
		return nil, fmt.Errorf("%s: %w: %w", path, ErrCorrupt, errWrongChecksum)
	}
	return state, nil
}

// checkNewestSnapshot returns an error if the newest snapshot is lost or corrupt, and the log
// cannot make up for it. Raft would start from an older state, or none, and tokens would repeat.
func checkNewestSnapshot(dataDir string, self memberIdentity, snapshots []storedSnapshot, log *disk.Store) error {
	if len(snapshots) == 0 {
		if self.beganWithSnapshot() {
			return fmt.Errorf("%s: %w: the snapshots are missing", filepath.Join(dataDir, snapshotDir), ErrCorrupt)
		}
		return nil
	}

	var previous uint64
	if len(snapshots) > 1 && snapshots[1].err == nil {
		previous = snapshots[1].Index
	}
	first, _ := log.FirstIndex() // the store keeps its bounds in memory
	last, _ := log.LastIndex()
	logCoversIt := first != 0 && first <= previous+1 && last >= snapshots[0].Index

	_, err := snapshots[0].load()
	switch {
	case err == nil || !logCoversIt:
		return err
	case previous > 0:
		_, err = snapshots[1].load()
		return err
	case snapshots[0].err != nil:
		return nil // Raft never sees this snapshot, and starts from the log
	}
	return err // Raft refuses to start if it has snapshots but can load none
}

// addMetaChecksum adds a checksum to the metaFile that Raft has written in dir. After a crash
// before that, the file is valid but has no checksum.
func addMetaChecksum(dir string) error {
	path := filepath.Join(dir, metaFile)
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // Raft has deleted the snapshot, because there are newer ones
	}
	if err != nil {
		return err
	}
	if bytes.Contains(data, []byte(checksumField)) {
		return nil
	}
	return files.Replace(path, addChecksum(data))
}
