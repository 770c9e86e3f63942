package replay

import (
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/oplog"
)

type countingWriter struct {
	strings.Builder
	writes int
}

func (w *countingWriter) Write(text []byte) (int, error) {
	w.writes++
	return w.Builder.Write(text)
}

func TestPairsAreWrittenInBatches(t *testing.T) {
	log := strings.Repeat(`["read",0,"L","k"]`+"\n"+`["acquire",0,"a","L",1.5]`+"\n", 2000)
	var out countingWriter
	pairs := &pairWriter{decoder: oplog.NewDecoder(strings.NewReader(log), "log", oplog.Lines), out: &out}
	if err := sequencer.Replay(t.Context(), nil, pairs.read, pairs.Write); err != nil {
		t.Fatal(err)
	}
	lines := strings.SplitAfter(out.String(), "\n")
	if !strings.Contains(lines[1], "is not an integer") || out.String() != strings.Repeat(lines[0]+lines[1], 2000) || out.writes > 20 {
		t.Errorf("got %d lines in %d writes, beginning with %q", len(lines), out.writes, lines[:2])
	}
}

// A repeat runs on its own, so the results of one batch arrive in several parts.
func TestPairsOfABatchInSeveralParts(t *testing.T) {
	ops := []string{`["read",0,"L","a"]`, `["repeat",1,2,1,["read","L","b"]]`, `["read",9,"L","c"]`}
	var out strings.Builder
	log := strings.NewReader("[" + strings.Join(ops, ",") + "]")
	pairs := &pairWriter{decoder: oplog.NewDecoder(log, "log", oplog.Array), out: &out}
	if err := sequencer.Replay(t.Context(), nil, pairs.read, pairs.Write); err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(out.String(), "\n")
	for i, op := range ops {
		if !strings.HasPrefix(lines[i], op) {
			t.Errorf("got line %q, want the operation %s", lines[i], op)
		}
	}
}
