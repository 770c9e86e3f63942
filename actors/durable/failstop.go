package durable

import (
	"fmt"
	"os"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/leasekeeper/lkactor/actors/durable/internal/disk"
)

// storeFailed stops Raft and the engine after the first storage failure. It does not wait.
func (j *Journal) storeFailed(err error) {
	j.fail(err)
	if j.hasJoined() {
		j.shutdown()
	}
}

// A failStopStore calls [Options.Fatal] if reading an entry or storing the term fails. A running
// Raft node cannot handle those two failures, and would panic on one of its own goroutines.
type failStopStore struct {
	*disk.Store
	fatal   func(error)
	running atomic.Bool // false during startup, when Journal.Start can return the error
}

func (s *failStopStore) GetLog(index uint64, entry *raft.Log) error {
	return s.check(s.Store.GetLog(index, entry))
}

func (s *failStopStore) SetUint64(key []byte, value uint64) error {
	return s.check(s.Store.SetUint64(key, value))
}

func (s *failStopStore) check(err error) error {
	if err != nil && s.running.Load() && s.Err() != nil {
		cause := withRecoveryHint(s.Err())
		s.fatal(fmt.Errorf("the journal has failed: %w", cause))
	}
	return err
}

// exitProcess is the default for Options.Fatal.
func exitProcess(err error) {
	fmt.Fprintln(os.Stderr, "lkactor:", err)
	os.Exit(1)
}
