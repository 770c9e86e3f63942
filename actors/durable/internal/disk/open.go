package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bbolterrors "go.etcd.io/bbolt/errors"

	"github.com/leasekeeper/lkactor/actors/durable/internal/files"
)

// lockTimeout is how long to wait for another process to close the file.
const lockTimeout = time.Second

// boltOptions keep the freelist out of the file, for two reasons. After a compaction of 40,000
// entries, storing the freelist makes each write five times slower. And a flipped bit in a stored
// freelist could make bbolt overwrite entries.
//
// Instead, bbolt rebuilds the freelist when it opens the file. The rebuild crashes the process if a
// page is corrupt, so checkPages must run first.
var boltOptions = bbolt.Options{NoFreelistSync: true, FreelistType: bbolt.FreelistMapType}

// Open opens the store at path, creating it with mode 0600 if necessary. It returns [ErrInUse] if
// the file is still locked after one second.
//
// Open verifies the file's structure and the stored values. Entries are verified as they are read.
func Open(path string, o Options) (*Store, error) {
	return open(path, o, boltOptions)
}

func open(path string, o Options, b bbolt.Options) (*Store, error) {
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		if err := create(path, b); err != nil {
			return nil, fmt.Errorf("creating %s: %w", path, err)
		}
	}
	deadline := time.Now().Add(lockTimeout)
	if err := checkPages(path, deadline); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return openStore(path, o, b, deadline)
}

// OpenReadOnly is like Open for an existing file, which it does not change.
func OpenReadOnly(path string) (*Store, error) {
	deadline := time.Now().Add(lockTimeout)
	if err := checkPages(path, deadline); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	b := boltOptions
	b.ReadOnly = true
	return openStore(path, Options{}, b, deadline)
}

// Verify reads every entry and returns the first error.
func (s *Store) Verify() error {
	first, last := s.bounds()
	for i := first; i <= last && last != 0; i++ {
		if err := s.GetLog(i, new(raft.Log)); err != nil {
			return err
		}
	}
	return nil
}

// create creates an empty store atomically, by renaming a temporary file.
func create(path string, o bbolt.Options) error {
	temp := path + ".new"
	if err := os.Remove(temp); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	b, err := openBolt(temp, o, time.Now().Add(lockTimeout))
	if err != nil {
		return err
	}
	if err := b.Close(); err != nil {
		return err
	}
	if err := os.Rename(temp, path); err != nil {
		return err
	}
	return files.SyncDir(filepath.Dir(path))
}

func openStore(path string, o Options, b bbolt.Options, deadline time.Time) (*Store, error) {
	bolt, err := openBolt(path, b, deadline)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	s, err := newStore(path, bolt, o)
	if err != nil {
		closeErr := protect(bolt.Close)
		return nil, errors.Join(err, closeErr)
	}
	return s, nil
}

// boltTimeout returns the time until deadline. It is never zero, which bbolt takes as no timeout.
func boltTimeout(deadline time.Time) time.Duration { return max(time.Until(deadline), time.Nanosecond) }

func openBolt(path string, o bbolt.Options, deadline time.Time) (b *raftboltdb.BoltStore, err error) {
	o.Timeout = boltTimeout(deadline)
	err = protect(func() error {
		b, err = raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: &o, NoSync: o.NoSync})
		return err
	})
	if errors.Is(err, bbolterrors.ErrTimeout) {
		err = ErrInUse
	}
	return b, err
}
