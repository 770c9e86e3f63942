package disk

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/hashicorp/raft"
)

const (
	// deleteEntries is how many old entries go in one transaction: 82,000 at once hold up
	// writes for 0.4 s.
	deleteEntries = 1000
	// sumBytes is the length of a checksum.
	sumBytes = 4
)

// castagnoli gives the table, which is made once.
func castagnoli() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) }

// IsMonotonic tells Raft to leave no gaps: it deletes the whole log when a snapshot replaces
// it. So a missing entry is damage.
func (s *Store) IsMonotonic() bool { return true }

// FirstIndex returns the index of the first entry, or 0.
func (s *Store) FirstIndex() (uint64, error) {
	first, _ := s.ends()
	return first, nil
}

// LastIndex returns the index of the last entry, or 0.
func (s *Store) LastIndex() (uint64, error) {
	_, last := s.ends()
	return last, nil
}

func (s *Store) ends() (first, last uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.first, s.last
}

func (s *Store) has(index uint64) bool {
	first, last := s.ends()
	return index != 0 && first <= index && index <= last
}

// GetLog reads an entry. It returns raft.ErrLogNotFound for one before the first or after the last.
func (s *Store) GetLog(index uint64, log *raft.Log) error {
	if !s.has(index) {
		return raft.ErrLogNotFound
	}
	var stored raft.Log
	err := s.read(func() error {
		err := s.backend.GetLog(index, &stored)
		switch {
		case err == raft.ErrLogNotFound && !s.has(index):
			return err // deleted a moment ago
		case err != nil:
			return fmt.Errorf("%w: entry %d: %v", ErrDamaged, index, err)
		}
		return unseal(index, &stored)
	})
	if err != nil {
		return err
	}
	*log = stored
	return nil
}

// StoreLog stores one entry.
func (s *Store) StoreLog(log *raft.Log) error {
	return s.StoreLogs([]*raft.Log{log})
}

// StoreLogs appends entries to the log. They are all on disk when it returns nil.
func (s *Store) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	first, last := logs[0].Index, logs[len(logs)-1].Index
	limit := s.options.WriteLimit
	for i, l := range logs {
		if l.Index != first+uint64(i) {
			return fmt.Errorf("entry %d comes after entry %d", l.Index, first+uint64(i)-1)
		}
		if l.Type == raft.LogConfiguration {
			limit = 0 // Raft goes by a new list of members even if it couldn't be stored
		}
	}
	have, end := s.ends()
	if end != 0 && first <= end {
		return fmt.Errorf("entries from %d on can't be stored: there are entries up to %d", first, end)
	}
	if end != 0 && first > end+1 {
		// A crash has come between a snapshot and the deletion of the log that it replaces.
		if err := s.DeleteRange(have, end); err != nil {
			return err
		}
	}
	s.mu.Lock()
	if s.truncated {
		limit = 0 // Raft counts the deleted entries until others are stored in their place
	}
	s.mu.Unlock()

	sealed := seal(logs)
	err := s.write(change{
		limit: limit,
		do: func() error {
			if err := s.backend.StoreLogs(sealed); err != nil {
				return fmt.Errorf("storing entries %d to %d: %w", first, last, err)
			}
			return nil
		},
		done: func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			if s.last == 0 {
				s.first = first
			}
			s.last, s.truncated = last, false
		},
		undo: func() error {
			if err := s.backend.DeleteRange(first, last); err != nil {
				return fmt.Errorf("deleting entries %d to %d, which were stored too late: %w", first, last, err)
			}
			return nil
		},
	})
	if err == nil && s.options.Stored != nil {
		s.options.Stored(first, last)
	}
	return err
}

// DeleteRange deletes old entries, as far as Keep allows, or the end of the log.
func (s *Store) DeleteRange(from, to uint64) error {
	first, last := s.ends()
	switch {
	case last == 0 || to < first || from > last:
		return nil
	case to >= last:
		return s.truncate(max(from, first), last)
	case from <= first:
		return s.deleteOld(to)
	}
	return fmt.Errorf("deleting entries %d to %d would leave a gap: there are %d to %d", from, to, first, last)
}

// truncate deletes the end of the log in one transaction: half of it would be a log that no
// member ever had.
func (s *Store) truncate(from, last uint64) error {
	return s.write(change{
		do: func() error {
			if err := s.backend.DeleteRange(from, last); err != nil {
				return fmt.Errorf("deleting entries %d to %d: %w", from, last, err)
			}
			return nil
		},
		done: func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.last, s.truncated = from-1, true
			if from == s.first {
				s.first, s.last = 0, 0
			}
		},
	})
}

func (s *Store) deleteOld(to uint64) error {
	for more := true; more; {
		err := s.write(change{do: func() error {
			s.mu.Lock()
			from, end := s.first, min(to, s.first+deleteEntries-1)
			if s.keep <= end {
				end = s.keep - 1
			}
			more = from != 0 && from <= end && end < s.last
			if more {
				s.first = end + 1 // first, so that nobody misses an entry that is being deleted
			}
			s.mu.Unlock()
			if !more {
				return nil
			}
			if err := s.backend.DeleteRange(from, end); err != nil {
				return fmt.Errorf("deleting entries %d to %d: %w", from, end, err)
			}
			return nil
		}})
		if err != nil {
			return err
		}
	}
	return nil
}

// seal returns copies that carry a checksum at the end of their extensions. Raft shares the
// entries themselves with other goroutines.
func seal(logs []*raft.Log) []*raft.Log {
	copies, sealed := make([]raft.Log, len(logs)), make([]*raft.Log, len(logs))
	for i, l := range logs {
		copies[i] = *l
		copies[i].Extensions = binary.BigEndian.AppendUint32(l.Extensions[:len(l.Extensions):len(l.Extensions)], sum(l))
		sealed[i] = &copies[i]
	}
	return sealed
}

// unseal checks an entry and takes the checksum off.
func unseal(index uint64, l *raft.Log) error {
	n := len(l.Extensions) - sumBytes
	if n < 0 || l.Index != index {
		return fmt.Errorf("%w: entry %d isn't what was stored", ErrDamaged, index)
	}
	want := binary.BigEndian.Uint32(l.Extensions[n:])
	if l.Extensions = l.Extensions[:n:n]; n == 0 {
		l.Extensions = nil
	}
	if sum(l) != want {
		return fmt.Errorf("%w: entry %d: wrong checksum", ErrDamaged, index)
	}
	return nil
}

// sum covers all of an entry.
func sum(l *raft.Log) uint32 {
	var head [37]byte
	binary.BigEndian.PutUint64(head[0:], l.Index)
	binary.BigEndian.PutUint64(head[8:], l.Term)
	binary.BigEndian.PutUint64(head[16:], uint64(len(l.Data)))
	head[24] = byte(l.Type)
	binary.BigEndian.PutUint64(head[25:], uint64(l.AppendedAt.Unix()))
	binary.BigEndian.PutUint32(head[33:], uint32(l.AppendedAt.Nanosecond()))
	crc := crc32.Update(0, castagnoli(), head[:])
	crc = crc32.Update(crc, castagnoli(), l.Data)
	return crc32.Update(crc, castagnoli(), l.Extensions)
}
