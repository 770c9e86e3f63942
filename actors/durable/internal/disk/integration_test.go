//go:build integration

package disk

import (
	"bytes"
	"errors"
	"iter"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
)

// A flipped bit anywhere in the file is either reported as corruption or harmless.
func TestFlippedBits(t *testing.T) {
	t.Parallel()
	path := newPath(t)
	o := noSync()
	o.FreelistType = bbolt.FreelistArrayType // makes the file's layout deterministic
	s, err := open(path, Options{}, o)
	if err != nil {
		t.Fatal(err)
	}
	logs := entries(1, 60, 3)
	store(t, s, logs[:30])
	store(t, s, logs[30:])
	termErr := s.SetUint64([]byte("CurrentTerm"), 3)
	voteTermErr := s.SetUint64([]byte(voteTerm), 3)
	candidateErr := s.Set([]byte(voteCandidate), []byte("a"))
	err = errors.Join(termErr, voteTermErr, candidateErr)
	if err != nil {
		t.Fatal(err)
	}
	intact := readFile(t, path)
	s.Close()

	var detected, harmless int
	for bit := range bitsToFlip(intact) {
		file := bytes.Clone(intact)
		file[bit/8] ^= 1 << (bit % 8)
		overwrite(t, path, file)
		switch err := useCorrupt(path, logs); {
		case err == nil:
			harmless++
		case errors.Is(err, ErrCorrupt) && strings.Contains(err.Error(), path):
			detected++
		default:
			t.Errorf("bit %d of byte %d: %v", bit%8, bit/8, err)
		}
	}
	if detected == 0 || harmless == 0 {
		t.Errorf("%d flips were detected and %d were harmless, want some of each", detected, harmless)
	}
}

// bitsToFlip yields one bit of each byte of the two meta pages, and then random bits.
func bitsToFlip(file []byte) iter.Seq[int] {
	return func(yield func(int) bool) {
		for _, page := range []int{0, os.Getpagesize()} {
			for i := range metaBytes {
				if !yield((page+headerBytes+i)*8 + i%8) {
					return
				}
			}
		}
		r := rand.New(rand.NewPCG(1, 2))
		for range 600 {
			if !yield(r.IntN(len(file) * 8)) {
				return
			}
		}
	}
}
