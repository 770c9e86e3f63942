package disk

import (
	"errors"
	"os"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
)

// useCorrupt opens a store and checks its content before and after an append.
func useCorrupt(path string, want []*raft.Log) error {
	s, err := open(path, Options{}, noSync())
	if err != nil {
		return err
	}
	defer s.Close()
	for range 2 {
		got, err := content(s)
		if err != nil {
			return err
		}
		if !equalEntries(got, want) {
			return errors.New("undetected corruption of the entries")
		}
		term, err := s.GetUint64([]byte("CurrentTerm"))
		voted, err2 := s.GetUint64([]byte(voteTerm))
		if err := errors.Join(err, err2); err != nil {
			return err
		}
		if term != 3 || voted != 3 {
			return errors.New("undetected corruption of the term or the vote")
		}
		next := entries(uint64(len(want)+1), uint64(len(want)+10), 3)
		if err := s.StoreLogs(next); err != nil {
			return err
		}
		want = append(slices.Clip(want), next...)
	}
	return nil
}

// Reading a file that was truncated while open causes a fault in the memory map.
func TestFileTruncatedWhileOpen(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	s := openFast(t, path, Options{})
	store(t, s, entries(1, 60, 3))
	if err := os.Truncate(path, 0); err != nil {
		t.Fatal(err)
	}
	if _, err := content(s); !errors.Is(err, ErrCorrupt) || s.Err() == nil {
		t.Errorf("reading returned %v and Err returned %v, want ErrCorrupt", err, s.Err())
	}
	if err := s.StoreLogs(entries(61, 61, 3)); err != s.Err() {
		t.Errorf("StoreLogs = %v, want %v", err, s.Err())
	}
	_ = s.Close() // must not hang
}
