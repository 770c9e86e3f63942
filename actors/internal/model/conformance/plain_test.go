package conformance

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors/internal/model/randomlog"
	"github.com/leasekeeper/lkactor/actors/internal/model/reference"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/machine/machinetest"
	"github.com/leasekeeper/lkactor/sequencer/oplog"
	"github.com/leasekeeper/lkactor/sequencer/plain"
)

// Limits on a fuzzed log, because the model is slow.
const (
	maxFuzzOperations = 300
	maxFuzzRepeatRuns = 2000
)

func TestPlainCases(t *testing.T) {
	t.Parallel()
	system := systemtest.New(t)
	for _, c := range loadCases(t) {
		t.Run(c.Name, func(t *testing.T) {
			if err := checkPlain(t.Context(), system, c.Log, c.Expect); err != nil {
				t.Errorf("%v\n%s", err, c.Why)
			}
		})
	}
}

func TestPlainMatchesModel(t *testing.T) {
	t.Parallel()
	system := systemtest.New(t)
	check := func(log [][]byte) error {
		return checkPlainWithModel(t.Context(), system, randomlog.Text(log))
	}
	for _, seed := range seeds(200) {
		for _, p := range randomlog.Profiles {
			if log, err := checkAndShrink(randomlog.Log(seed, p), check); err != nil {
				t.Fatalf("profile %q, seed %d: %v\n%s", p.Name, seed, err, randomlog.Text(log))
			}
		}
	}
}

// FuzzLog compares the engine with the model on any input that the decoder accepts.
func FuzzLog(f *testing.F) {
	for _, c := range loadCases(f) {
		f.Add(c.Log)
	}
	system := systemtest.New(f)
	f.Fuzz(func(t *testing.T, log []byte) {
		ops, err := decode(log)
		var runs int64
		for _, op := range ops {
			if op.Repeat != nil {
				runs += op.Repeat.Count
			}
		}
		if err != nil || len(ops) > maxFuzzOperations || runs > maxFuzzRepeatRuns {
			return
		}
		if err := checkPlainWithModel(t.Context(), system, log); err != nil {
			t.Fatal(err)
		}
	})
}

func loadCases(t testing.TB) []reference.Case {
	t.Helper()
	cases, err := reference.Cases("../reference/testdata/cases")
	if err != nil {
		t.Fatal(err)
	}
	return cases
}

func checkPlainWithModel(ctx context.Context, system *actor.ActorSystem, log []byte) error {
	want, err := reference.Replay(log)
	if err != nil {
		return err
	}
	return checkPlain(ctx, system, log, want)
}

// checkPlain runs log inline and on actors, and compares both outputs with want.
func checkPlain(ctx context.Context, system *actor.ActorSystem, log []byte, want []string) error {
	ops, err := decode(log)
	if err != nil {
		return err
	}
	var inline, onActors []string
	m := machinetest.SpoilResponses(machine.NewPlain())
	for _, op := range ops {
		var result plain.Result
		m.Do(&op, &result)
		inline = append(inline, string(oplog.AppendResult(nil, &result)))
	}
	read := func(buf []plain.Operation) (int, error) {
		if len(ops) == 0 {
			return 0, io.EOF
		}
		n := copy(buf, ops[:min(len(ops), 50)]) // short reads, so that buffers are reused
		ops = ops[n:]
		return n, nil
	}
	write := func(results []plain.Result) error {
		for i := range results {
			onActors = append(onActors, string(oplog.AppendResult(nil, &results[i])))
		}
		return nil
	}
	if err := sequencer.Replay(ctx, system, read, write); err != nil {
		return err
	}
	return errors.Join(compareResults("inline", inline, want), compareResults("on actors", onActors, want))
}

func compareResults(mode string, got, want []string) error {
	if len(got) != len(want) {
		return fmt.Errorf("%s: got %d results, want %d", mode, len(got), len(want))
	}
	for i := range got {
		if got[i] != want[i] {
			return fmt.Errorf("%s: operation %d: got %s, want %s", mode, i, got[i], want[i])
		}
	}
	return nil
}

func decode(log []byte) (ops []plain.Operation, err error) {
	decoder := oplog.NewDecoder(bytes.NewReader(log), "log", oplog.Array)
	for {
		var buf [16]plain.Operation
		n, err := decoder.Read(buf[:])
		if err == io.EOF {
			return ops, nil
		}
		if err != nil {
			return nil, err
		}
		ops = append(ops, buf[:n]...)
	}
}
