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
)

// lockWait is how long to wait for another process to close the file.
const lockWait = time.Second

// boltOptions don't store the list of free pages: after Raft has deleted 40,000 entries it would
// make each write take five times as long, and a flipped bit in it would overwrite entries.
// Rebuilding it when the file is opened kills the process if pages are damaged, so checkPages
// goes first.
var boltOptions = bbolt.Options{NoFreelistSync: true, FreelistType: bbolt.FreelistMapType}

// Open opens the file, or makes one (mode 0600). It waits 1 s at most for whoever has it open.
// It reads how the file is built and the values in it; entries are checked when Raft reads them.
func Open(path string, o Options) (*Store, error) {
	return open(path, o, boltOptions)
}

func open(path string, o Options, b bbolt.Options) (*Store, error) {
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		if err := create(path, b); err != nil {
			return nil, fmt.Errorf("making %s: %w", path, err)
		}
	}
	until := time.Now().Add(lockWait)
	if err := checkPages(path, until); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return openStore(path, o, b, until)
}

// OpenReadOnly is like Open for an existing file, which it does not change.
func OpenReadOnly(path string) (*Store, error) {
	until := time.Now().Add(lockWait)
	if err := checkPages(path, until); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	b := boltOptions
	b.ReadOnly = true
	return openStore(path, Options{}, b, until)
}

// Verify reads every entry and returns the first error.
func (s *Store) Verify() error {
	first, last := s.ends()
	for i := first; i <= last && last != 0; i++ {
		if err := s.GetLog(i, new(raft.Log)); err != nil {
			return err
		}
	}
	return nil
}

// create makes an empty store under another name first, so that a crash leaves none or a whole one.
func create(path string, o bbolt.Options) error {
	unfinished := path + ".new"
	if err := os.Remove(unfinished); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	b, err := openBolt(unfinished, o, time.Now().Add(lockWait))
	if err != nil {
		return err
	}
	if err := b.Close(); err != nil {
		return err
	}
	if err := os.Rename(unfinished, path); err != nil {
		return err
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

func openStore(path string, o Options, b bbolt.Options, until time.Time) (*Store, error) {
	bolt, err := openBolt(path, b, until)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	s, err := newStore(path, bolt, o)
	if err != nil {
		return nil, errors.Join(err, guard(bolt.Close))
	}
	return s, nil
}

func openBolt(path string, o bbolt.Options, until time.Time) (b *raftboltdb.BoltStore, err error) {
	o.Timeout = max(time.Until(until), time.Nanosecond) // zero would wait for ever
	err = guard(func() error {
		b, err = raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: &o, NoSync: o.NoSync})
		return err
	})
	if errors.Is(err, bbolterrors.ErrTimeout) {
		err = ErrInUse
	}
	return b, err
}
