package disk

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// hang makes the next call of this name wait until the returned function is called.
func hang(f *faulty, call string) (hangs chan struct{}, release func()) {
	hangs, released := make(chan struct{}), make(chan struct{})
	f.set(func(c string) error {
		if c == call {
			f.set(nil)
			close(hangs)
			<-released
		}
		return nil
	})
	return hangs, func() { close(released) }
}

func TestSlowWriteIsUndone(t *testing.T) {
	var stored []uint64
	s, f := openFaulty(t, newPath(t), Options{
		WriteLimit: 20 * time.Millisecond,
		Stored:     func(first, last uint64) { stored = append(stored, first, last) },
	})
	s.options.WriteLimit = 0
	store(t, s, entries(1, 5, 1))
	s.options.WriteLimit = 20 * time.Millisecond

	_, release := hang(f, "StoreLogs")
	if err := s.StoreLogs(entries(6, 8, 1)); err != errSlow {
		t.Fatalf("a disk that hangs: %v", err)
	}
	if err := s.StoreLogs(entries(6, 6, 1)); err != errSlow {
		t.Errorf("the next write: %v", err)
	}
	mustHold(t, s, entries(1, 5, 1))
	term := make(chan error, 1)
	go func() { term <- s.SetUint64([]byte("CurrentTerm"), 2) }()
	time.Sleep(10 * time.Millisecond)
	select {
	case err := <-term:
		t.Fatalf("the term didn't wait: %v", err)
	default:
	}
	release()
	if err := <-term; err != nil {
		t.Fatal(err)
	}
	if last, err := f.LastIndex(); last != 5 || err != nil {
		t.Errorf("entry %d is the last on disk, %v", last, err)
	}
	s.options.WriteLimit = 0
	store(t, s, entries(6, 6, 2))
	mustHold(t, s, append(entries(1, 5, 1), entries(6, 6, 2)...))
	if s.Err() != nil || len(stored) != 4 {
		t.Errorf("told of %d, and the failure is %v", stored, s.Err())
	}
}

// Raft couldn't cope with an error in these cases, so it has to wait.
func TestSlowWriteWithoutLimit(t *testing.T) {
	s, f := openFaulty(t, newPath(t), Options{WriteLimit: time.Nanosecond})
	wait := func(logs []*raft.Log) {
		t.Helper()
		hangs, release := hang(f, "StoreLogs")
		go func() {
			<-hangs
			time.Sleep(time.Millisecond)
			release()
		}()
		store(t, s, logs)
	}
	members := entries(1, 1, 1)
	members[0].Type = raft.LogConfiguration
	wait(members)
	if err := s.DeleteRange(1, 1); err != nil {
		t.Fatal(err)
	}
	wait(entries(1, 5, 2))
}

// A store that is closed while its disk hangs is free when the disk goes on.
func TestCloseWaitsForSlowWrite(t *testing.T) {
	path := newPath(t)
	s, f := openFaulty(t, path, Options{WriteLimit: 50 * time.Millisecond})
	hangs, release := hang(f, "StoreLogs")
	if err := s.StoreLogs(entries(1, 5, 1)); err != errSlow {
		t.Fatal(err)
	}
	<-hangs
	closed := make(chan error, 1)
	go func() { closed <- s.Close() }()
	<-s.ended
	release()
	if err := <-closed; err != nil {
		t.Fatal(err)
	}
	if err := verifyFile(path); err != nil {
		t.Error(err)
	}
}
