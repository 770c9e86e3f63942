package disk

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// stallNextAppend makes the next StoreLogs call take an hour.
func (f *faulty) stallNextAppend() {
	f.set(func(call string) error {
		if call == "StoreLogs" {
			f.set(nil)
			time.Sleep(time.Hour)
		}
		return nil
	})
}

func TestTimedOutWriteIsUndone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stored []uint64
		s, f := openFaulty(t, newPath(t), Options{
			WriteTimeout: time.Second,
			Stored:       func(first, last uint64) { stored = append(stored, first, last) },
		})
		store(t, s, entries(1, 5, 1))

		began := time.Now()
		f.stallNextAppend()
		for _, logs := range [][]*raft.Log{entries(6, 8, 1), entries(6, 6, 1)} {
			if err := s.StoreLogs(logs); err != errTimeout {
				t.Fatalf("StoreLogs on a stalled disk = %v, want %v", err, errTimeout)
			}
		}
		wantEntries(t, s, entries(1, 5, 1))
		if err := s.SetUint64([]byte("CurrentTerm"), 2); err != nil || time.Since(began) < time.Hour {
			t.Fatalf("SetUint64 returned %v after %v, want it to wait for the disk", err, time.Since(began))
		}
		if last, err := f.LastIndex(); last != 5 || err != nil {
			t.Errorf("last index on disk = %d, %v; want 5", last, err)
		}
		store(t, s, entries(6, 6, 2))
		wantEntries(t, s, append(entries(1, 5, 1), entries(6, 6, 2)...))
		if want := []uint64{1, 5, 6, 6}; !slices.Equal(stored, want) {
			t.Errorf("Stored was called with %d, want %d", stored, want)
		}
	})
}

// Raft cannot recover if it fails to store a configuration, or the entries after a truncation.
func TestSomeWritesNeverTimeOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, f := openFaulty(t, newPath(t), Options{WriteTimeout: time.Second})
		config := entries(1, 1, 1)
		config[0].Type = raft.LogConfiguration
		f.stallNextAppend()
		store(t, s, config)

		if err := s.DeleteRange(1, 1); err != nil {
			t.Fatal(err)
		}
		f.stallNextAppend()
		store(t, s, entries(1, 5, 2))
	})
}

func TestCloseWaitsForTimedOutWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path, began := newPath(t), time.Now()
		s, f := openFaulty(t, path, Options{WriteTimeout: time.Second})
		f.stallNextAppend()
		if err := s.StoreLogs(entries(1, 5, 1)); err != errTimeout {
			t.Fatalf("StoreLogs on a stalled disk = %v, want %v", err, errTimeout)
		}
		if err := s.Close(); err != nil || time.Since(began) < time.Hour {
			t.Fatalf("Close returned %v after %v, want it to wait for the disk", err, time.Since(began))
		}
		if err := verifyFile(path); err != nil {
			t.Error(err)
		}
	})
}
