package replay

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/sequencer/oplog"
	"github.com/leasekeeper/lkactor/sequencer/plain"
)

func TestResultEncoderLayout(t *testing.T) {
	results := []plain.Result{{Outcome: plain.Released}, {Outcome: plain.Value}, {Outcome: plain.Written}}
	for _, test := range []struct {
		format  oplog.Format
		results int
		closed  string
		aborted string
	}{
		{oplog.Array, 0, "[]\n", ""},
		{oplog.Array, 1, "[\n\"released\"\n]\n", "[\n\"released\"\n"},
		{oplog.Array, 3, "[\n\"released\",\nnull,\n\"ok\"\n]\n", "[\n\"released\",\nnull,\n\"ok\"\n"},
		{oplog.Lines, 0, "", ""},
		{oplog.Lines, 3, "\"released\"\nnull\n\"ok\"\n", "\"released\"\nnull\n\"ok\"\n"},
	} {
		check := func(finish func(*resultEncoder) error, want string) {
			var out strings.Builder
			e := newResultEncoder(&out, test.format)
			for batch := range slices.Chunk(results[:test.results], 2) {
				before := out.Len()
				if err := e.Write(batch); err != nil || out.Len() == before {
					t.Errorf("Write flushed %d bytes and returned %v", out.Len()-before, err)
				}
			}
			if err := finish(e); err != nil || out.String() != want {
				t.Errorf("%s, %d results: got %q, %v; want %q", test.format, test.results, &out, err, want)
			}
		}
		check((*resultEncoder).Close, test.closed)
		check((*resultEncoder).Abort, test.aborted)
	}
}

func TestResultEncoderReturnsWriteError(t *testing.T) {
	want := errors.New("disk full")
	for _, value := range []string{"short", strings.Repeat("x", resultBufferSize)} {
		r, w := io.Pipe()
		r.CloseWithError(want)
		e := newResultEncoder(w, oplog.Lines)
		if err := e.Write([]plain.Result{{Outcome: plain.Value, Value: value}}); err != want {
			t.Errorf("Write returned %v, want %v", err, want)
		}
		if err := e.Close(); err != want {
			t.Errorf("Close returned %v, want %v", err, want)
		}
	}
}
