// Package disk stores Raft's log, term and vote in one file. It adds checksums and a write timeout
// to raft-boltdb, reports corruption as an error, and stops writing after the first failure.
package disk

import (
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// closeLimit is how long Close waits for a store that has failed: a panic in bbolt can leave
// its locks taken.
const closeLimit = time.Second

var (
	// ErrDamaged says that the file isn't as it was written.
	ErrDamaged = errors.New("corrupt")
	// ErrInUse says that somebody else has the file open.
	ErrInUse = errors.New("in use by another process, or still open in this one")

	errClosed = errors.New("the store is closed")
	errSlow   = errors.New("the disk takes longer than the write limit")
)

// Options of a Store. The zero value is fine.
type Options struct {
	// WriteLimit is how long a write of entries may take before Raft is told that it has
	// failed; zero for no limit (a single member waits for its slow disk).
	WriteLimit time.Duration
	// Writing is called before each write, which fails with its error. It is for tests of a disk that hangs or
	// fails. May be nil.
	Writing func() error
	// Stored is told of entries that have just been stored, before StoreLogs returns. May be nil.
	Stored func(first, last uint64)
	// Failed is told once why nothing is written any more. May be nil. It must not call the
	// Store, nor wait for Raft to shut down.
	Failed func(error)
}

// Store is a raft.LogStore and a raft.StableStore. After a failure, all reads and writes fail.
type Store struct {
	path    string
	options Options
	backend backend

	turn    chan struct{} // whoever writes has put something in
	reading sync.Mutex    // one reader at a time: a panic can leave bbolt's locks taken for the next
	ended   chan struct{} // closed when the store has failed or is closed

	mu          sync.Mutex
	err         error
	closed      bool
	first, last uint64 // what Raft has stored; zero if nothing
	keep        uint64 // entries from here on stay
	truncated   bool   // the end of the log was deleted, and nothing stored since
	voteTerm    uint64 // the term of a vote whose candidate hasn't come yet
}

// backend is what a Store stands on: a raftboltdb.BoltStore, or a fake.
type backend interface {
	raft.LogStore
	Set(key, value []byte) error
	Get(key []byte) ([]byte, error)
	Close() error
}

func newStore(path string, b backend, o Options) (*Store, error) {
	s := &Store{
		path:    path,
		options: o,
		backend: b,
		turn:    make(chan struct{}, 1),
		ended:   make(chan struct{}),
		keep:    1<<64 - 1,
	}
	err := guard(func() (err error) {
		if s.first, err = b.FirstIndex(); err == nil {
			s.last, err = b.LastIndex()
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("%s: reading the ends of the log: %w", path, err)
	}
	return s, nil
}

// Keep makes entries from this index on stay when Raft deletes old ones. Without a call nothing
// is kept. It doesn't hold back the deletion of the whole log, which follows a snapshot from
// another member.
func (s *Store) Keep(index uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keep = index
}

// Err returns the failure that has ended the store, or nil.
func (s *Store) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// Close frees the file. It waits for a write that is still going on. Shut Raft down before.
func (s *Store) Close() error {
	s.mu.Lock()
	closed, failure := s.closed, s.err
	s.closed = true
	if !closed && failure == nil {
		close(s.ended)
	}
	s.mu.Unlock()
	if closed {
		return nil
	}
	done := make(chan error, 1)
	go func() {
		s.turn <- struct{}{}
		defer func() { <-s.turn }()
		s.reading.Lock()
		defer s.reading.Unlock()
		done <- guard(s.backend.Close)
	}()
	var limit <-chan time.Time
	if failure != nil {
		limit = time.After(closeLimit)
	}
	select {
	case err := <-done:
		return err
	case <-limit:
		return fmt.Errorf("%s stays open until the process ends, after: %w", s.path, failure)
	}
}

// usable returns why the store does nothing any more, or nil.
func (s *Store) usable() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err == nil && s.closed {
		return errClosed
	}
	return s.err
}

// fail ends the store, and returns the failure that has ended it: this one or an earlier one.
func (s *Store) fail(err error) error {
	s.mu.Lock()
	if s.err != nil || s.closed {
		defer s.mu.Unlock()
		if s.err != nil {
			return s.err
		}
		return err
	}
	err = fmt.Errorf("%s: %w", s.path, err)
	s.err = err
	s.mu.Unlock()
	if s.options.Failed != nil {
		s.options.Failed(err)
	}
	close(s.ended) // now, so that whoever gets the error comes after Failed
	return err
}

// read runs f unless the store has ended. An error of f ends it, except raft.ErrLogNotFound.
func (s *Store) read(f func() error) error {
	s.reading.Lock()
	defer s.reading.Unlock()
	return s.try(f)
}

func (s *Store) try(f func() error) error {
	if err := s.usable(); err != nil {
		return err
	}
	err := guard(f)
	if err == nil || err == raft.ErrLogNotFound {
		return err
	}
	return s.fail(err)
}

// change is one write.
type change struct {
	limit time.Duration // zero for none
	do    func() error
	done  func()       // after do, before the next write
	undo  func() error // instead of done, when do has taken longer than limit
}

// write makes a change. With a limit it does so on a goroutine of its own, so that a disk that hangs holds up
// nobody for longer. No other change begins before this one is done or undone.
func (s *Store) write(c change) error {
	if writing := s.options.Writing; writing != nil {
		do := c.do
		c.do = func() error {
			if err := writing(); err != nil {
				return err
			}
			return do()
		}
	}
	var limit <-chan time.Time
	if c.limit > 0 {
		timer := time.NewTimer(c.limit)
		defer timer.Stop()
		limit = timer.C
	}
	select {
	case s.turn <- struct{}{}:
	case <-limit:
		return errSlow
	case <-s.ended:
		return s.usable()
	}
	if c.limit == 0 {
		defer func() { <-s.turn }()
		err := s.try(c.do)
		if err == nil && c.done != nil {
			c.done()
		}
		return err
	}
	result, left := make(chan error), make(chan struct{})
	go func() {
		err := s.try(c.do)
		select {
		case result <- err:
			return // write gives the turn back
		case <-left:
		}
		if err == nil && c.undo != nil {
			_ = s.try(c.undo) // a failure ends the store
		}
		<-s.turn
	}()
	select {
	case err := <-result:
		if err == nil && c.done != nil {
			c.done()
		}
		<-s.turn
		return err
	case <-limit:
		close(left)
		return errSlow
	case <-s.ended:
		close(left)
		return s.usable()
	}
}

// guard turns a panic into an error, and so a fault in bbolt's memory map, which a damaged or
// shortened file can cause.
func guard(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: bbolt: %v", ErrDamaged, p)
		}
	}()
	return f()
}
