package disk

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"
)

// noSync returns options that disable syncs.
func noSync() bbolt.Options {
	o := boltOptions
	o.NoSync = true
	o.NoGrowSync = true
	return o
}

func openFast(t testing.TB, path string, o Options) *Store {
	t.Helper()
	s, err := open(path, o, noSync())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

func newPath(t testing.TB) string { return filepath.Join(t.TempDir(), "raft.db") }

// entries returns entries with distinct contents and varying lengths.
func entries(from, to, term uint64) []*raft.Log {
	var logs []*raft.Log
	for i := from; i <= to; i++ {
		data := fmt.Appendf(nil, "entry %d of term %d %0*d", i, term, i*37%900, i)
		logs = append(logs, &raft.Log{Index: i, Term: term, Data: data})
	}
	return logs
}

func store(t testing.TB, s *Store, logs []*raft.Log) {
	t.Helper()
	if err := s.StoreLogs(logs); err != nil {
		t.Fatal(err)
	}
}

// content returns all the entries in s.
func content(s *Store) ([]*raft.Log, error) {
	var logs []*raft.Log
	first, last := s.bounds()
	for i := first; i <= last && last != 0; i++ {
		l := new(raft.Log)
		if err := s.GetLog(i, l); err != nil {
			return nil, err
		}
		logs = append(logs, l)
	}
	return logs, nil
}

func equalEntries(a, b []*raft.Log) bool {
	return slices.EqualFunc(a, b, func(a, b *raft.Log) bool {
		x := *a
		y := *b
		x.AppendedAt = time.Time{}
		y.AppendedAt = time.Time{}
		return a.AppendedAt.Equal(b.AppendedAt) && reflect.DeepEqual(x, y)
	})
}

// overwrite is like os.WriteFile, but avoids truncating the file first, because ext4 would then
// sync it.
func overwrite(t testing.TB, path string, content []byte) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.WriteAt(content, 0)
	truncateErr := f.Truncate(int64(len(content)))
	closeErr := f.Close()
	if err := errors.Join(err, truncateErr, closeErr); err != nil {
		t.Fatal(err)
	}
}

func wantEntries(t testing.TB, s *Store, want []*raft.Log) {
	t.Helper()
	got, err := content(s)
	if err != nil || !equalEntries(got, want) {
		first, last := s.bounds()
		t.Fatalf("got entries %d to %d and error %v, want the %d stored entries", first, last, err, len(want))
	}
}

var errInjected = errors.New("injected failure")

// A faulty backend calls a hook before each operation. The hook may fail, panic or block.
type faulty struct {
	backend
	mu     sync.Mutex
	before func(call string) error
}

func (f *faulty) set(before func(call string) error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.before = before
}

func (f *faulty) call(name string, do func() error) error {
	f.mu.Lock()
	before := f.before
	f.mu.Unlock()
	if before != nil {
		if err := before(name); err != nil {
			return err
		}
	}
	return do()
}

func (f *faulty) FirstIndex() (i uint64, err error) {
	err = f.call("FirstIndex", func() error {
		i, err = f.backend.FirstIndex()
		return err
	})
	return i, err
}

func (f *faulty) LastIndex() (i uint64, err error) {
	err = f.call("LastIndex", func() error {
		i, err = f.backend.LastIndex()
		return err
	})
	return i, err
}

func (f *faulty) GetLog(i uint64, l *raft.Log) error {
	return f.call("GetLog", func() error { return f.backend.GetLog(i, l) })
}

func (f *faulty) StoreLogs(l []*raft.Log) error {
	return f.call("StoreLogs", func() error { return f.backend.StoreLogs(l) })
}

func (f *faulty) DeleteRange(from, to uint64) error {
	return f.call("DeleteRange", func() error { return f.backend.DeleteRange(from, to) })
}

func (f *faulty) Set(k, v []byte) error {
	return f.call("Set", func() error { return f.backend.Set(k, v) })
}

func (f *faulty) Get(k []byte) (v []byte, err error) {
	err = f.call("Get", func() error {
		v, err = f.backend.Get(k)
		return err
	})
	return v, err
}

// openFaulty opens a store with a faulty backend.
func openFaulty(t testing.TB, path string, o Options) (*Store, *faulty) {
	t.Helper()
	real := openFast(t, path, Options{})
	f := &faulty{backend: real.backend}
	s, err := newStore(path, f, o)
	if err != nil {
		t.Fatal(err)
	}
	return s, f
}

// verifyFile returns the first corruption in a closed file.
func verifyFile(path string) error {
	s, err := OpenReadOnly(path)
	if err != nil {
		return err
	}
	verifyErr := s.Verify()
	return errors.Join(verifyErr, s.Close())
}
