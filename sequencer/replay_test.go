package sequencer

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

func TestReplayStopsAtMalformedOperation(t *testing.T) {
	valid := lease.Operation{Kind: lease.Acquire, Client: "a", Lock: "L", TTL: 1}
	noTTL := lease.Operation{Kind: lease.Acquire, Client: "b", Lock: "M"}
	repeat := func(r lease.Repetition) lease.Operation {
		return lease.Operation{Kind: lease.Repeat, Repeat: &r}
	}
	for name, op := range map[string]lease.Operation{
		"zero value":         {},
		"unknown kind":       {Kind: 99},
		"no TTL":             noTTL,
		"no lock":            {Kind: lease.Acquire, Client: "b", TTL: 1},
		"no token":           {Kind: lease.Write, Lock: "L", Key: "k", Value: "v"},
		"huge timestamp":     {Kind: lease.Status, Client: "a", At: lease.MaxMagnitude + 1},
		"no repetition":      {Kind: lease.Repeat},
		"huge count":         repeat(lease.Repetition{Count: lease.MaxRepeatCount + 1, Template: valid}),
		"huge step":          repeat(lease.Repetition{Count: 1, Step: lease.MaxMagnitude + 1, Template: valid}),
		"malformed template": repeat(lease.Repetition{Count: 1, Template: noTTL}),
	} {
		written := 0
		read := func(ops []lease.Operation) (int, error) {
			return copy(ops, []lease.Operation{valid, op, valid}), io.EOF
		}
		write := func(results []lease.Result) error {
			written += len(results)
			return nil
		}
		err := Replay(t.Context(), nil, read, write)
		if err == nil || written != 1 {
			t.Errorf("%s: got %d results and error %v, want 1 result and an error", name, written, err)
		}
	}
}

func TestReplayReadsAheadOnlyAfterFullReadsAndWithinALimit(t *testing.T) {
	for size, want := range map[int]int{replayBatch: maxBatches, replayBatch - 1: 1} {
		synctest.Test(t, func(t *testing.T) {
			reads := 0
			read := func(ops []lease.Operation) (int, error) {
				reads++
				for i := range size {
					ops[i] = lease.Operation{Kind: lease.Status, Client: "a"}
				}
				return size, nil
			}
			failure := errors.New("failure")
			err := Replay(t.Context(), nil, read, func(results []lease.Result) error {
				if len(results) != maxListings {
					t.Errorf("got %d listings at once, want %d", len(results), maxListings)
				}
				synctest.Wait()
				return failure
			})
			if err != failure || reads != want {
				t.Errorf("got error %v after %d reads of %d operations, want the failure after %d", err, reads, size, want)
			}
		})
	}
}
