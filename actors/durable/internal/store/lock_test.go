package store

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofrs/flock"
)

func wantInUse(t *testing.T, dir string) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { // skips the waits
		_, _, openErr := Open(dir, Options{Check: func(*Contents) error { return errors.New("has read the log") }})
		inspectErr := Inspect(dir, func(*Contents) error { return nil })
		if !errors.Is(openErr, ErrInUse) || !errors.Is(inspectErr, ErrInUse) {
			t.Errorf("got %v and %v, want ErrInUse twice", openErr, inspectErr)
		}
	})
}

func replaceLockFile(t *testing.T, dir string) {
	must(t, os.Remove(filepath.Join(dir, lockFile)))
	writeFile(t, filepath.Join(dir, lockFile), nil)
}

func TestDirectoryIsInUseWhateverHappensToItsLockFile(t *testing.T) {
	for name, locksDir := range map[string]bool{"directory locked": true, "only the file locked": false} {
		t.Run(name, func(t *testing.T) {
			s := newStore(t)
			if !locksDir {
				must(t, s.lock.dir.Close())
			}
			wantInUse(t, s.dir)
			replaceLockFile(t, s.dir)
			wantInUse(t, s.dir)
			must(t, os.Remove(filepath.Join(s.dir, lockFile)))
			wantInUse(t, s.dir)
			if _, err := os.Stat(filepath.Join(s.dir, lockFile)); err == nil {
				t.Error("a refusal has created a new lock file")
			}
			s.close()
			reopen(t, s.dir, Options{}).close()
		})
	}
}

// A member reads and repairs its directory before it opens the log.
func TestDirectoryIsInUseBeforeItsLogIsOpen(t *testing.T) {
	s := newStore(t)
	s.close()
	lock, err := lockDir(s.dir, false)
	must(t, err)
	replaceLockFile(t, s.dir)
	wantInUse(t, s.dir)
	must(t, lock.Close())

	lock, err = lockDir(s.dir, false)
	must(t, err)
	defer lock.Close()
	must(t, lock.dir.Close())
	wantInUse(t, s.dir)
}

// The library briefly unlocks each new file of the log.
func TestDirectoryIsInUseWhileItsLastLogFileIsUnlocked(t *testing.T) {
	s := newStore(t)
	defer s.close()
	must(t, s.lock.Close())
	writeFile(t, filepath.Join(s.dir, LogDir, "0000000000000001-0000000000000002.wal"), nil)
	wantInUse(t, s.dir)
}

func TestReadersShareDirectory(t *testing.T) {
	s := newStore(t)
	s.close()
	must(t, Inspect(s.dir, func(*Contents) error {
		return Inspect(s.dir, func(*Contents) error { return nil })
	}))
}

func TestLockWaitsForMemberThatIsStopping(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		first, err := lockDir(dir, false)
		must(t, err)
		time.AfterFunc(lockTimeout/2, func() { _ = first.Close() })
		second, err := lockDir(dir, false)
		must(t, err)
		must(t, second.Close())
	})
}

func TestLockFileSufficesWhereDirectoryCannotBeLocked(t *testing.T) {
	dir := t.TempDir()
	for _, want := range []bool{true, false} {
		l := &dirLock{
			dir:  flock.New(dir, flock.SetFlag(os.O_WRONLY)), // fails, because it is a directory
			file: flock.New(filepath.Join(dir, lockFile)),
		}
		defer l.Close()
		if locked, err := l.try(false); locked != want || err != nil {
			t.Errorf("got %v, %v; want %v", locked, err, want)
		}
	}
}
