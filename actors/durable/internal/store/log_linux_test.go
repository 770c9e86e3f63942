package store

import (
	"errors"
	"runtime"
	"syscall"
	"testing"
	"testing/synctest"
)

// This test must not be parallel, because its limit applies to the whole process.
func TestFailedCloseUnlocksTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(t)
		s.write(3, 2, 2)
		s.commit(2) // The commit index stays in the library's buffer until Close.
		synctest.Wait()

		var limit syscall.Rlimit
		must(t, syscall.Getrlimit(syscall.RLIMIT_FSIZE, &limit))
		must(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: 1, Max: limit.Max}))
		err := s.Close()
		must(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &limit))
		if !errors.Is(err, syscall.EFBIG) {
			t.Errorf("got %v, want the failure to write", err)
		}

		reopen(t, s.dir, Options{}).close()
		wantEnd(t, s.dir, Position{3, 2})
		runtime.KeepAlive(s) // The garbage collector would unlock the files too.
	})
}
