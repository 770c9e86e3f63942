package disk

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
)

func TestStoreKeepsEntries(t *testing.T) {
	path := newPath(t)
	var stored []uint64
	record := func(first, last uint64) { stored = append(stored, first, last) }
	s := openFast(t, path, Options{Stored: record})
	if first, last := s.bounds(); first != 0 || last != 0 {
		t.Errorf("a new store has entries %d to %d", first, last)
	}
	if err := s.GetLog(1, new(raft.Log)); err != raft.ErrLogNotFound {
		t.Errorf("GetLog in a new store = %v, want ErrLogNotFound", err)
	}

	logs := entries(1, 50, 3)
	logs[4].Type = raft.LogBarrier
	logs[5].Extensions = []byte("an extension")
	logs[6].Data = nil
	shared := *logs[5]
	store(t, s, logs[:20])
	if err := s.StoreLog(logs[20]); err != nil {
		t.Fatal(err)
	}
	store(t, s, logs[21:])
	wantEntries(t, s, logs)
	if !equalEntries([]*raft.Log{&shared}, logs[5:6]) {
		t.Error("StoreLogs modified its argument")
	}
	if want := []uint64{1, 20, 21, 21, 22, 50}; !slices.Equal(stored, want) {
		t.Errorf("Stored was called with %d, want %d", stored, want)
	}
	for _, wrong := range [][]*raft.Log{entries(50, 51, 3), {logs[0], logs[2]}} {
		if s.StoreLogs(wrong) == nil {
			t.Errorf("StoreLogs accepted an overlap or a gap at entry %d", wrong[0].Index)
		}
	}

	// A new leader overwrites a suffix.
	if err := s.DeleteRange(31, 50); err != nil {
		t.Fatal(err)
	}
	logs = append(logs[:30], entries(31, 40, 4)...)
	store(t, s, logs[30:])
	wantEntries(t, s, logs)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if err := verifyFile(path); err != nil {
		t.Error(err)
	}
	s = openFast(t, path, Options{})
	wantEntries(t, s, logs)
	if err := s.DeleteRange(10, 20); err == nil {
		t.Error("DeleteRange left a gap in the log")
	}

	// The member installed a snapshot and crashed before it deleted the old log.
	store(t, s, entries(100, 110, 5))
	wantEntries(t, s, entries(100, 110, 5))
	if err := s.DeleteRange(100, 110); err != nil {
		t.Fatal(err)
	}
	store(t, s, entries(7, 9, 6))
	wantEntries(t, s, entries(7, 9, 6))
	if s.Err() != nil {
		t.Error(s.Err())
	}
}

func TestCompactionDeletesInBatches(t *testing.T) {
	s, f := openFaulty(t, newPath(t), Options{})
	var logs []*raft.Log
	for i := range uint64(3500) {
		logs = append(logs, &raft.Log{Index: i + 1, Term: 1})
	}
	store(t, s, logs)

	deletions := 0
	f.set(func(call string) error {
		if call == "DeleteRange" {
			deletions++
		}
		return nil
	})
	for _, keep := range []uint64{0, 1} {
		s.Keep(keep)
		if err := s.DeleteRange(1, 3400); err != nil || deletions != 0 {
			t.Errorf("Keep(%d): got %d deletions and error %v, want neither", keep, deletions, err)
		}
	}

	s.Keep(3001)
	if err := s.DeleteRange(1, 3400); err != nil {
		t.Fatal(err)
	}
	if deletions != 3 {
		t.Errorf("deleting 3,000 entries took %d transactions, want 3", deletions)
	}
	wantEntries(t, s, logs[3000:])
	if stored, err := f.FirstIndex(); err != nil || stored != 3001 {
		t.Errorf("first index on disk = %d, %v; want 3001", stored, err)
	}
	if err := s.GetLog(3000, new(raft.Log)); err != raft.ErrLogNotFound {
		t.Errorf("GetLog of a deleted entry = %v, want ErrLogNotFound", err)
	}
}

func TestValues(t *testing.T) {
	path := newPath(t)
	s := openFast(t, path, Options{})
	if v, err := s.Get([]byte("name")); v != nil || err != nil {
		t.Errorf("Get of a missing key = %q, %v; want nil", v, err)
	}
	if n, err := s.GetUint64([]byte("CurrentTerm")); n != 0 || err != nil {
		t.Errorf("GetUint64 of a missing key = %d, %v; want 0", n, err)
	}
	nameErr := s.Set([]byte("name"), []byte("a"))
	termErr := s.SetUint64([]byte("CurrentTerm"), 7)
	if err := errors.Join(nameErr, termErr); err != nil {
		t.Fatal(err)
	}
	s.Close()
	s = openFast(t, path, Options{})
	if v, err := s.Get([]byte("name")); string(v) != "a" || err != nil {
		t.Errorf("Get = %q, %v; want a", v, err)
	}
	if n, err := s.GetUint64([]byte("CurrentTerm")); n != 7 || err != nil {
		t.Errorf("GetUint64 = %d, %v; want 7", n, err)
	}
}

// A crash between the two calls that store a vote leaves the previous vote intact.
func TestVoteIsOneRecord(t *testing.T) {
	path := newPath(t)
	vote := func(s *Store) (uint64, string) {
		term, err := s.GetUint64([]byte(voteTerm))
		candidate, err2 := s.Get([]byte(voteCandidate))
		if err := errors.Join(err, err2); err != nil {
			t.Fatal(err)
		}
		return term, string(candidate)
	}
	s := openFast(t, path, Options{})
	if term, candidate := vote(s); term != 0 || candidate != "" {
		t.Errorf("a new store has voted for %q in term %d", candidate, term)
	}
	termErr := s.SetUint64([]byte(voteTerm), 5)
	candidateErr := s.Set([]byte(voteCandidate), []byte("a"))
	if err := errors.Join(termErr, candidateErr); err != nil {
		t.Fatal(err)
	}
	if err := s.SetUint64([]byte(voteTerm), 6); err != nil {
		t.Fatal(err)
	}
	s.Close()
	s = openFast(t, path, Options{})
	if term, candidate := vote(s); term != 5 || candidate != "a" {
		t.Errorf("got a vote for %q in term %d, want one for a in term 5", candidate, term)
	}
}

func TestOpen(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	s, err := Open(path, Options{})
	if err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("mode = %v, %v; want 0600", info.Mode(), err)
	}
	if files, err := os.ReadDir(filepath.Dir(path)); len(files) != 1 || err != nil {
		t.Errorf("ReadDir = %v, %v; want one file", files, err)
	}
	if _, err := Open(path, Options{}); !errors.Is(err, ErrInUse) || !strings.Contains(err.Error(), path) {
		t.Errorf("second Open = %v, want ErrInUse with the path", err)
	}

	firstErr := s.Close()
	secondErr := s.Close()
	if err := errors.Join(firstErr, secondErr); err != nil {
		t.Error(err)
	}
	if err := s.StoreLogs(entries(1, 1, 1)); err == nil || s.Err() != nil {
		t.Errorf("after Close, StoreLogs = %v and Err = %v; want an error from StoreLogs only", err, s.Err())
	}
	if err := verifyFile(path); err != nil {
		t.Error(err)
	}

	if err := os.Truncate(path, 0); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(path, Options{}); !errors.Is(err, ErrCorrupt) {
		t.Errorf("Open of an empty file = %v, want ErrCorrupt", err)
	}
}

func TestFirstFailureIsFinal(t *testing.T) {
	calls := map[string]func(*Store) error{
		"GetLog":      func(s *Store) error { return s.GetLog(1, new(raft.Log)) },
		"StoreLogs":   func(s *Store) error { return s.StoreLogs(entries(6, 6, 1)) },
		"DeleteRange": func(s *Store) error { return s.DeleteRange(5, 5) },
		"Set":         func(s *Store) error { return s.Set([]byte("key"), nil) },
		"Get": func(s *Store) error {
			_, err := s.Get([]byte("key"))
			return err
		},
	}
	failures := []func() error{
		func() error { return errInjected },
		func() error { panic(errInjected) },
	}
	for name, first := range calls {
		for _, fail := range failures {
			var reports, backendCalls int
			s, backend := openFaulty(t, newPath(t), Options{Failed: func(error) { reports++ }})
			store(t, s, entries(1, 5, 1))
			backend.set(func(string) error {
				backendCalls++
				return fail()
			})
			failure := first(s)
			for later, call := range calls {
				if err := call(s); err == nil || err != failure {
					t.Errorf("%s returned %v after %s returned %v", later, err, name, failure)
				}
			}
			if reports != 1 || backendCalls != 1 {
				t.Errorf("%s: got %d reports and %d backend calls, want one of each", name, reports, backendCalls)
			}
		}
	}
}
