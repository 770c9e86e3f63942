package disk

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// Raft stores a vote with two calls: first the term, then the candidate. A crash between them would
// pair the new term with the old candidate, a vote that was never cast. The store therefore buffers
// the term in memory and writes both as one record under voteCandidate.
const (
	voteTerm      = "LastVoteTerm"
	voteCandidate = "LastVoteCand"
)

// probeKey is the key that Probe writes. Nothing reads it.
const probeKey = "Probe"

// Probe performs a durable write that has no effect, so that the caller can time the disk.
func (s *Store) Probe() error { return s.Set([]byte(probeKey), nil) }

// Set stores a value durably.
func (s *Store) Set(key, value []byte) error {
	if string(key) == voteCandidate {
		s.mu.Lock()
		term := s.voteTerm
		s.mu.Unlock()
		if term == 0 {
			return fmt.Errorf("%s must be set after %s", voteCandidate, voteTerm)
		}
		value = append(binary.BigEndian.AppendUint64(nil, term), value...)
	}
	record := binary.BigEndian.AppendUint32(slices.Clip(value), valueSum(key, value))
	return s.write(change{do: func() error {
		if err := s.backend.Set(key, record); err != nil {
			return fmt.Errorf("storing %s: %w", key, err)
		}
		return nil
	}})
}

// Get returns the value of key, or nil if there is none.
func (s *Store) Get(key []byte) ([]byte, error) {
	value, err := s.get(key)
	if string(key) == voteCandidate && len(value) >= 8 {
		value = value[8:]
	}
	return value, err
}

// SetUint64 is like Set for a number.
func (s *Store) SetUint64(key []byte, value uint64) error {
	if string(key) == voteTerm {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.voteTerm = value
		return nil
	}
	return s.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

// GetUint64 returns the number stored under key, or 0 if there is none.
func (s *Store) GetUint64(key []byte) (uint64, error) {
	vote := string(key) == voteTerm
	if vote {
		key = []byte(voteCandidate)
	}
	value, err := s.get(key)
	if err != nil || value == nil {
		return 0, err
	}
	hasExtraBytes := len(value) > 8 && !vote // a vote's term is followed by its candidate
	if len(value) < 8 || hasExtraBytes {
		return 0, fmt.Errorf("%s is not a number", key)
	}
	return binary.BigEndian.Uint64(value), nil
}

func (s *Store) get(key []byte) (value []byte, err error) {
	err = s.read(func() error {
		record, err := s.backend.Get(key)
		if errors.Is(err, raftboltdb.ErrKeyNotFound) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("reading %s: %w", key, err)
		}
		value, err = unsealValue(key, record)
		return err
	})
	return value, err
}

// unsealValue verifies the checksum of a record and returns its value.
func unsealValue(key, record []byte) ([]byte, error) {
	n := len(record) - sumBytes
	if n < 0 || binary.BigEndian.Uint32(record[n:]) != valueSum(key, record[:n]) {
		return nil, fmt.Errorf("%w: value %q: wrong checksum", ErrCorrupt, key)
	}
	return record[:n:n], nil
}

func valueSum(key, value []byte) uint32 {
	return crc32.Update(crc32.Checksum(key, castagnoli()), castagnoli(), value)
}
