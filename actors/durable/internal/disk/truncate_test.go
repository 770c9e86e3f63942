package disk

import (
	"testing"

	"github.com/hashicorp/raft"
)

// An afterDelete is a backend that calls a function after each deletion.
type afterDelete struct {
	backend
	deleted func()
}

func (b afterDelete) DeleteRange(from, to uint64) error {
	defer b.deleted()
	return b.backend.DeleteRange(from, to)
}

// A former leader may still be reading entries for its followers when the new leader replaces them.
func TestReadDuringTruncationIsNotCorruption(t *testing.T) {
	s, f := openFaulty(t, newPath(t), Options{})
	store(t, s, entries(1, 5, 1))
	f.backend = afterDelete{f.backend, func() {
		if err := s.GetLog(5, new(raft.Log)); err != raft.ErrLogNotFound {
			t.Errorf("GetLog = %v, want %v", err, raft.ErrLogNotFound)
		}
	}}
	if err := s.DeleteRange(4, 5); err != nil {
		t.Fatal(err)
	}
	wantEntries(t, s, entries(1, 3, 1))
}
