package filefence

import (
	"errors"
	"os"
)

// An unsyncedDisk skips fsync, which is slow and matters only after a power failure. The tests in
// power_test.go check the calls of sync against a model instead.
type unsyncedDisk struct{ posix }

func (unsyncedDisk) sync(*os.File) error   { return nil }
func (unsyncedDisk) syncPath(string) error { return nil }

var errInjected = errors.New("injected failure")

// A faultyDisk calls its before hook ahead of each operation. If the hook returns an error, the
// operation fails.
type faultyDisk struct {
	unsyncedDisk
	before func(op, path string) error
}

// failOn returns a disk that fails one kind of operation on one path.
func failOn(op, path string) faultyDisk {
	return faultyDisk{before: func(gotOp, gotPath string) error {
		if gotOp == op && gotPath == path {
			return errInjected
		}
		return nil
	}}
}

// crashAt returns a disk that runs the first step operations normally, and calls crash in place of
// every later one.
func crashAt(step int, crash func() error) faultyDisk {
	return faultyDisk{before: func(string, string) error {
		step--
		if step < 0 {
			return crash()
		}
		return nil
	}}
}

func (d faultyDisk) do(op, path string, run func(path string) error) error {
	if err := d.before(op, path); err != nil {
		return err
	}
	return run(path)
}

func (d faultyDisk) mkdir(path string) error     { return d.do("mkdir", path, d.posix.mkdir) }
func (d faultyDisk) sync(f *os.File) error       { return d.before("sync", f.Name()) }
func (d faultyDisk) syncPath(path string) error  { return d.before("sync", path) }
func (d faultyDisk) remove(path string) error    { return d.do("remove", path, d.posix.remove) }
func (d faultyDisk) removeAll(path string) error { return d.do("removeAll", path, d.posix.removeAll) }

func (d faultyDisk) create(path string) (*os.File, error) {
	if err := d.before("create", path); err != nil {
		return nil, err
	}
	return d.posix.create(path)
}

func (d faultyDisk) rename(from, to string) error {
	return d.do("rename", to, func(to string) error { return d.posix.rename(from, to) })
}

func (d faultyDisk) symlink(target, link string) error {
	return d.do("symlink", link, func(link string) error { return d.posix.symlink(target, link) })
}
