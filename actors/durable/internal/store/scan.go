package store

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// This file reads and verifies the log without changing it. See scan for why it does not leave that
// to etcd's library.

// A Position names a log entry.
type Position struct{ Term, Index uint64 }

// Compare returns a positive number if a log that ends at p is more up to date than one that ends
// at other, and 0 if the two are equal.
func (p Position) Compare(other Position) int {
	return cmp.Or(cmp.Compare(p.Term, other.Term), cmp.Compare(p.Index, other.Index))
}

// PositionOf returns the position of an entry.
func PositionOf(e *raftpb.Entry) Position { return Position{Term: e.GetTerm(), Index: e.GetIndex()} }

// holds reports whether consecutive entries include the one at p.
func holds(entries []*raftpb.Entry, p Position) bool {
	if len(entries) == 0 || p.Index < entries[0].GetIndex() {
		return false
	}
	i := p.Index - entries[0].GetIndex()
	return i < uint64(len(entries)) && entries[i].GetTerm() == p.Term
}

// A segment is one file of the log.
type segment struct {
	path  string
	first uint64 // the index that was next when the file was begun
}

// listSegments returns the files of the log in dir, oldest first.
func listSegments(dir string) (segments []segment, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range entries {
		if filepath.Ext(e.Name()) != ".wal" {
			continue
		}
		s := segment{path: filepath.Join(dir, e.Name())}
		var sequence uint64
		if _, err := fmt.Sscanf(e.Name(), "%016x-%016x.wal", &sequence, &s.first); err != nil {
			return nil, corrupt(s.path, errors.New("the name is not that of a log file"))
		}
		segments = append(segments, s)
	}
	if len(segments) == 0 {
		return nil, corrupt(dir, errors.New("the log is missing"))
	}
	return segments, nil
}

// A scan is the result of reading all records of the log.
//
// It uses etcd's decoder, but not wal.ReadAll, which has three gaps. ReadAll returns overwritten
// entries if the overwriting ones end at or before the snapshot, it keeps the entries that a
// snapshot from the leader has made obsolete, and it trusts a record's type, which no checksum
// covers.
type scan struct {
	state *raftpb.HardState
	// entries are consecutive. They may begin before any snapshot that is still on disk.
	entries []*raftpb.Entry
	// restart is the last snapshot that did not match the log, and so replaced it.
	restart Position
	// recorded is the newest snapshot that has a record. The log can be opened there.
	recorded Position

	// tail is the last file, and tailSize the size of its intact records.
	tail     string
	tailSize int64
	torn     bool   // an incomplete record follows them
	crc      uint32 // of all records so far
}

// scanLog reads the log in dir without changing it.
func scanLog(dir string) (*scan, error) {
	segments, err := listSegments(dir)
	if err != nil {
		return nil, err
	}
	s := &scan{state: new(raftpb.HardState)}
	for i, segment := range segments {
		err := s.readFile(segment.path)
		// This may be the end of an interrupted write, or corruption. The mark decides that later.
		s.torn = i == len(segments)-1 && errors.Is(err, io.ErrUnexpectedEOF)
		if _, isIO := errors.AsType[*fs.PathError](err); isIO {
			return nil, err
		}
		if err != nil && !s.torn {
			return nil, corrupt(segment.path, err)
		}
	}
	return s, nil
}

func (s *scan) readFile(path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()

	isFirst := s.tail == ""
	s.tail = path
	s.tailSize = 0
	decoder := wal.NewDecoder(fileutil.NewFileReader(file))
	record := new(walpb.Record)
	// A file gets its name only once its first record, the checksum of the earlier files, is
	// synced.
	if err := decoder.Decode(record); err != nil || record.GetType() != wal.CrcType {
		return errors.New("the first record is invalid")
	}
	if !isFirst && record.GetCrc() != s.crc {
		return errors.New("it does not continue the previous file")
	}
	decoder.UpdateCRC(record.GetCrc())

	for {
		s.tailSize = decoder.LastOffset()
		s.crc = decoder.LastCRC()
		err := decoder.Decode(record)
		if err == io.EOF {
			return nil
		}
		if err == nil {
			err = s.add(record)
		}
		if err != nil {
			return fmt.Errorf("record at offset %d: %w", s.tailSize, err)
		}
	}
}

var errWrongType = errors.New("its content does not fit its type")

// add applies one record. A record whose type has changed decodes to nonsense, which add refuses.
func (s *scan) add(record *walpb.Record) error {
	switch record.GetType() {
	case wal.MetadataType:
		if len(record.Data) > 0 {
			return errWrongType
		}
		return nil

	case wal.StateType:
		state := new(raftpb.HardState)
		isState := decodeExactly(record.Data, state) && state.Vote != nil && state.Commit != nil
		// An entry's type is where a state has its term, and is at most 1.
		if !isState || state.GetTerm() < max(s.state.GetTerm(), firstTerm) {
			return errWrongType
		}
		s.state = state
		return nil

	case wal.EntryType:
		e := new(raftpb.Entry)
		isEntry := decodeExactly(record.Data, e) && e.GetIndex() > 0
		// A state's term is where an entry has its type, and is at least firstTerm.
		if !isEntry || (e.GetType() != raftpb.EntryNormal && e.GetType() != raftpb.EntryConfChange) {
			return errWrongType
		}
		return s.addEntry(e)

	case wal.SnapshotType:
		snapshot := new(walpb.Snapshot)
		if !decodeExactly(record.Data, snapshot) || snapshot.Index == nil {
			return errWrongType
		}
		s.addSnapshot(Position{Term: snapshot.GetTerm(), Index: snapshot.GetIndex()})
		return nil
	}
	return fmt.Errorf("unexpected type %d", record.GetType())
}

// decodeExactly decodes data into m, and reports whether m has a place for all of it.
func decodeExactly(data []byte, m proto.Message) bool {
	return proto.Unmarshal(data, m) == nil && len(m.ProtoReflect().GetUnknown()) == 0
}

// addEntry appends an entry, which overwrites the one with its index and all later ones.
func (s *scan) addEntry(e *raftpb.Entry) error {
	var kept uint64
	if len(s.entries) > 0 && e.GetIndex() > s.entries[0].GetIndex() {
		kept = e.GetIndex() - s.entries[0].GetIndex()
	}
	if kept > uint64(len(s.entries)) {
		return fmt.Errorf("the entries before entry %d are missing", e.GetIndex())
	}
	s.entries = append(s.entries[:kept], e)
	return nil
}

// addSnapshot notes the record of a snapshot. One from the leader replaces the whole log.
func (s *scan) addSnapshot(at Position) {
	if at.Index <= s.recorded.Index {
		return
	}
	s.recorded = at
	// The entry itself may have been in a file that is deleted by now.
	precedesLog := len(s.entries) > 0 && at.Index < s.entries[0].GetIndex()
	if !precedesLog && !holds(s.entries, at) {
		s.entries = nil
		s.restart = at
	}
}

// entriesAfter returns the entries that continue a snapshot, or an error if some are missing.
func (s *scan) entriesAfter(snapshot Position) ([]*raftpb.Entry, error) {
	first := s.restart.Index + 1
	if len(s.entries) > 0 {
		first = s.entries[0].GetIndex()
	}
	switch {
	case first > snapshot.Index+1:
		return nil, fmt.Errorf("a snapshot is missing: the log begins with entry %d, but the snapshots end at entry %d",
			first, snapshot.Index)
	case first == snapshot.Index+1:
		return s.entries, nil
	case holds(s.entries, snapshot):
		return s.entries[snapshot.Index+1-first:], nil
	}
	return nil, nil // the member crashed while it was installing the snapshot
}
