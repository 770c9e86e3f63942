package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
)

// A mark is what the log is known to hold.
//
// etcd's log takes a zeroed sector, a truncated file and some flipped bits for the torn end of an
// interrupted write, and silently drops everything after them. The mark tells the two apart: it is
// written after each sync of the log and before any response, so a log that lacks what the mark
// names has lost acknowledged data.
//
// The mark may lag, but must never be ahead of the log. It is therefore synced only once per
// markSyncInterval, except when it is lowered before entries are overwritten. It fits in one
// sector, so a power cut cannot tear it.
type mark struct {
	Term, Vote uint64
	Last       Position
}

func (m mark) encode() []byte {
	data, _ := binary.Append(nil, binary.BigEndian, m) // it has a fixed size
	return binary.BigEndian.AppendUint32(data, crc32.ChecksumIEEE(data))
}

func readMark(path string) (m mark, err error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return m, corrupt(path, errors.New("the file is missing"))
	}
	if err != nil {
		return m, err
	}
	_, err = binary.Decode(data, binary.BigEndian, &m)
	if err != nil || string(m.encode()) != string(data) {
		return m, corrupt(path, errWrongChecksum)
	}
	return m, nil
}

// check returns an error if c lacks something that the mark names.
func (m mark) check(c *Contents) error {
	term := c.state.GetTerm()
	lostVote := term == m.Term && m.Vote != 0 && c.state.GetVote() != m.Vote
	if term < m.Term || lostVote {
		return fmt.Errorf("the log has lost term %d or its vote", m.Term)
	}
	if m.Last.Index > c.Snapshot.Index && !holds(c.Entries, m.Last) {
		return fmt.Errorf("the log has lost entry %d of term %d; it ends with entry %d of term %d",
			m.Last.Index, m.Last.Term, c.End().Index, c.End().Term)
	}
	return nil
}
