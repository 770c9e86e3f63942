//go:build linux && integration

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/bench/internal/harness"
)

func TestLinearizability(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	var (
		grant   = func(token int64) operation { return operation{kind: opGrant, token: token} }
		end     = func(token int64) operation { return operation{kind: opEnd, token: token} }
		stale   = func(token int64) operation { return operation{kind: opStaleWrite, token: token} }
		inspect = func(token int64, held bool) operation {
			return operation{kind: opInspect, token: token, held: held}
		}
		write = func(token int64, v string) operation {
			return operation{kind: opWrite, token: token, value: v}
		}
		unknown = func(token int64, v string) operation {
			return operation{kind: opUnknownWrite, token: token, value: v}
		}
		read   = func(v string) operation { return operation{kind: opRead, value: v} }
		outage []operation
	)
	for i := range 100 {
		outage = append(outage, unknown(1, fmt.Sprint(i)))
	}
	for _, test := range []struct {
		name  string
		ops   []operation // one after another
		legal bool
	}{
		{"unobserved grant", []operation{inspect(1, true), inspect(1, true), grant(2), end(2), grant(4)}, true},
		{"unknown write applied late", []operation{unknown(1, "a"), unknown(1, "b"), read(""), read("b")}, true},
		{"unknown write fences", []operation{unknown(2, "a"), stale(1), unknown(2, "b")}, true},
		{"many unknown writes never applied", append(outage, read("")), true},
		{"two holders", []operation{grant(1), grant(2)}, false},
		{"repeated token", []operation{grant(1), end(1), grant(1)}, false},
		{"early expiry", []operation{grant(1), inspect(1, false), end(1)}, false},
		{"lost release", []operation{grant(1), end(1), inspect(1, true)}, false},
		{"stale read", []operation{write(1, "a"), write(1, "b"), read("a")}, false},
		{"stale token accepted", []operation{write(2, "a"), write(1, "b")}, false},
		{"current token rejected", []operation{write(1, "a"), stale(1)}, false},
		{"unknown write applied twice", []operation{unknown(1, "a"), read("a"), write(1, "b"), read("a")}, false},
		{"unknown write not fenced", []operation{unknown(1, "a"), write(2, "b"), read("a")}, false},
	} {
		h := newHistory()
		for i, op := range test.ops {
			call := time.Duration(2 * i)
			ret := time.Duration(2*i + 1)
			if op.kind == opUnknownWrite {
				ret = forever
			}
			h.record("lock", op, call, ret)
		}
		err := h.check()
		legal := !errors.Is(err, errNotLinearizable)
		if legal != test.legal {
			t.Errorf("%s: got %v, want legal = %t", test.name, err, test.legal)
		}
	}
}

func TestHolds(t *testing.T) {
	exclusive := func(token int64, start, end time.Duration) hold {
		return hold{token: token, start: start, end: end}
	}
	shared := func(token int64, start, end time.Duration) hold {
		return hold{token: token, start: start, end: end, shared: true}
	}
	for _, test := range []struct {
		name  string
		holds []hold
		want  error
	}{
		{"readers between writers", []hold{
			exclusive(1, 0, 1), shared(3, 2, 5), shared(2, 3, 4), exclusive(4, 6, 7),
		}, nil},
		{"writer during an earlier reader", []hold{shared(1, 0, 9), shared(2, 1, 2), exclusive(3, 3, 4)}, errOverlap},
		{"reader during a writer", []hold{exclusive(1, 0, 2), shared(2, 1, 3)}, errOverlap},
		{"repeated token", []hold{shared(1, 0, 1), exclusive(1, 2, 3)}, errTokenOrder},
	} {
		h := newHistory()
		h.holds["lock"] = test.holds
		if err := h.check(); !errors.Is(err, test.want) {
			t.Errorf("%s: got %v, want %v", test.name, err, test.want)
		}
	}
}

func TestLossIsExcusedOnlyDuringOutage(t *testing.T) {
	for until, want := range map[time.Duration]error{forever: nil, 0: errLost} {
		h := newHistory()
		h.excuseLosses(until)
		h.recordLoss("Go", "lock", harness.DefaultTTL, io.EOF)
		if err := h.check(); !errors.Is(err, want) {
			t.Errorf("excused until %v: got %v, want %v", until, err, want)
		}
	}
}

func TestVacuousRunFails(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	h := newHistory()
	h.recordProgress("Go", -1)
	if h.awaitProgress(ctx) == nil || h.awaitCoverage(ctx) == nil {
		t.Error("an empty history passed")
	}
}
