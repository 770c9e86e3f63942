package sequencer

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/plain"
)

func TestReplayStopsAtMalformedOperation(t *testing.T) {
	valid := plain.Operation{Kind: plain.Acquire, Client: "a", Lock: "L", TTL: 1}
	noTTL := plain.Operation{Kind: plain.Acquire, Client: "b", Lock: "M"}
	repeat := func(r plain.Repetition) plain.Operation {
		return plain.Operation{Kind: plain.Repeat, Repeat: &r}
	}
	for name, op := range map[string]plain.Operation{
		"zero value":         {},
		"unknown kind":       {Kind: 99},
		"no TTL":             noTTL,
		"no lock":            {Kind: plain.Acquire, Client: "b", TTL: 1},
		"no token":           {Kind: plain.Write, Lock: "L", Key: "k", Value: "v"},
		"huge timestamp":     {Kind: plain.Status, Client: "a", At: lease.MaxMagnitude + 1},
		"no repetition":      {Kind: plain.Repeat},
		"huge count":         repeat(plain.Repetition{Count: plain.MaxRepeatCount + 1, Template: valid}),
		"huge step":          repeat(plain.Repetition{Count: 1, Step: lease.MaxMagnitude + 1, Template: valid}),
		"malformed template": repeat(plain.Repetition{Count: 1, Template: noTTL}),
	} {
		written := 0
		read := func(ops []plain.Operation) (int, error) {
			return copy(ops, []plain.Operation{valid, op, valid}), io.EOF
		}
		write := func(results []plain.Result) error {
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
			read := func(ops []plain.Operation) (int, error) {
				reads++
				for i := range size {
					ops[i] = plain.Operation{Kind: plain.Status, Client: "a"}
				}
				return size, nil
			}
			failure := errors.New("failure")
			err := Replay(t.Context(), nil, read, func(results []plain.Result) error {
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
