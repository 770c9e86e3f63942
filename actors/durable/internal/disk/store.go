// Package disk stores Raft's log, term and vote in one file. It adds checksums to raft-boltdb,
// reports corruption as an error, and stops writing after the first failure.
package disk

import (
	"errors"
	"fmt"
	"math"
	"runtime/debug"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// closeTimeout is how long Close waits after a failure. A panic in bbolt can leave its mutexes
// locked, and closing it would then block forever.
const closeTimeout = time.Second

var (
	// ErrCorrupt means that the file has changed since it was written.
	ErrCorrupt = errors.New("corrupt")
	// ErrInUse means that another Store has the file open.
	ErrInUse = errors.New("in use by another process, or still open in this one")

	errClosed = errors.New("the store is closed")
)

// Options configures a [Store]. All fields are optional.
type Options struct {
	// Writing is called when a write begins, and the function that it returns when the write ends.
	Writing func() (end func())
	// BeforeWrite is called before each write, and an error from it fails the write. Tests use it
	// to simulate a slow or broken disk.
	BeforeWrite func() error
	// Stored is called with the range of the new entries before StoreLogs returns successfully.
	Stored func(first, last uint64)
	// Failed is called once, with the first failure. It must not call the Store or wait for Raft to
	// shut down.
	Failed func(error)
}

// A Store implements raft.LogStore and raft.StableStore. After its first failure, all reads and
// writes return that error. It is safe for concurrent use.
type Store struct {
	path    string
	options Options
	backend backend

	writing chan struct{} // a semaphore that is held during a write
	// reading serializes reads. A panic can leave a mutex in bbolt locked, and a concurrent read
	// would then block forever.
	reading sync.Mutex
	ended   chan struct{} // closed when the store fails or is closed

	mu          sync.Mutex // guards the following fields
	err         error      // the first failure
	closed      bool
	first, last uint64 // the range of the log, or zero if it is empty
	keep        uint64 // the first index that compaction must retain
	voteTerm    uint64 // the term of a vote, buffered until its candidate is set
}

// A backend is the underlying storage: a raftboltdb.BoltStore, except in tests.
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
		writing: make(chan struct{}, 1),
		ended:   make(chan struct{}),
		keep:    math.MaxUint64,
	}
	err := protect(func() (err error) {
		s.first, err = b.FirstIndex()
		if err != nil {
			return err
		}
		s.last, err = b.LastIndex()
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("%s: reading the first and last index: %w", path, err)
	}
	return s, nil
}

// Keep makes compaction retain the entries from index onward. By default it retains none. Keep does
// not prevent Raft from deleting the whole log after it installs a snapshot.
func (s *Store) Keep(index uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keep = index
}

// Err returns the store's first failure, or nil.
func (s *Store) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// Close waits for any write in progress and closes the file. The caller must shut Raft down first.
func (s *Store) Close() error {
	s.mu.Lock()
	closed := s.closed
	failure := s.err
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
		s.writing <- struct{}{}
		defer func() { <-s.writing }()
		s.reading.Lock()
		defer s.reading.Unlock()
		done <- protect(s.backend.Close)
	}()

	var timeout <-chan time.Time
	if failure != nil {
		timeout = time.After(closeTimeout)
	}
	select {
	case err := <-done:
		return err
	case <-timeout:
		return fmt.Errorf("cannot close %s after a failure: %w", s.path, failure)
	}
}

// usable returns an error if the store has failed or is closed.
func (s *Store) usable() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err == nil && s.closed {
		return errClosed
	}
	return s.err
}

// fail records err unless the store has already failed, and returns the first failure.
func (s *Store) fail(err error) error {
	s.mu.Lock()
	if first := s.err; first != nil {
		s.mu.Unlock()
		return first
	}
	if s.closed {
		s.mu.Unlock()
		return err
	}
	err = fmt.Errorf("%s: %w", s.path, err)
	s.err = err
	s.mu.Unlock()

	if s.options.Failed != nil {
		s.options.Failed(err)
	}
	close(s.ended) // after Failed, so that blocked writers return only once it has run
	return err
}

// read is like try, but holds the read lock.
func (s *Store) read(f func() error) error {
	s.reading.Lock()
	defer s.reading.Unlock()
	return s.try(f)
}

// try calls f unless the store has failed or is closed. A panic in f, or any error other than
// raft.ErrLogNotFound, fails the store.
func (s *Store) try(f func() error) error {
	if err := s.usable(); err != nil {
		return err
	}
	err := protect(f)
	if err == nil || err == raft.ErrLogNotFound {
		return err
	}
	return s.fail(err)
}

// A change describes one write.
type change struct {
	do   func() error // writes to the backend
	done func()       // optional; updates the Store's fields after do succeeds
}

// write applies a change once the previous one is complete. It waits as long as the disk takes.
func (s *Store) write(c change) error {
	select {
	case s.writing <- struct{}{}:
	case <-s.ended:
		return s.usable()
	}
	defer func() { <-s.writing }()
	if s.options.Writing != nil {
		end := s.options.Writing()
		defer end()
	}

	err := s.try(func() error {
		if s.options.BeforeWrite != nil {
			if err := s.options.BeforeWrite(); err != nil {
				return err
			}
		}
		return c.do()
	})
	if err == nil && c.done != nil {
		c.done()
	}
	return err
}

// protect calls f and converts a panic into an error. That includes a fault in bbolt's memory map,
// which a corrupt or truncated file can cause.
func protect(f func() error) (err error) {
	previous := debug.SetPanicOnFault(true)
	defer debug.SetPanicOnFault(previous)
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: bbolt: %v", ErrCorrupt, p)
		}
	}()
	return f()
}
