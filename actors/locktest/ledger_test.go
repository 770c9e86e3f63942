package locktest_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/locktest"
)

func TestLedger(t *testing.T) {
	var rows []string
	l := &locktest.Ledger[*string]{
		Begin:    func() *string { return new(string) },
		OnCommit: func(_, value string, row *string) { rows = append(rows, value+" "+*row) },
	}
	commit := func(value, scope string, token fence.Token, meanwhile func(), wantRan bool, want error) {
		t.Helper()
		ran, err := l.Commit(t.Context(), "load", value, map[string]fence.Token{scope: token}, func(row *string) error {
			*row = fmt.Sprint(token)
			meanwhile()
			return nil
		})
		if ran != wantRan || !errors.Is(err, want) {
			t.Errorf("token %d: got %v, %v; want %v, %v", token, ran, err, wantRan, want)
		}
	}
	nothing := func() {}
	commit("mon", "pool#0", 1, nothing, true, nil)
	commit("mon", "pool#1", 3, nothing, false, nil)
	commit("mon", "pool#1", 2, nothing, false, fence.ErrStaleToken)
	commit("mon", "other", 4, nothing, false, fence.ErrWrongScope)
	commit("tue", "a", 5, func() { commit("wed", "a", 6, nothing, true, nil) }, false, fence.ErrStaleToken)
	commit("thu", "pool#0", 7, func() { commit("thu", "pool#1", 8, nothing, true, nil) }, false, nil)
	l.Forget("load", "mon")
	if done, err := l.Done(t.Context(), "load", "mon"); done || err != nil {
		t.Errorf("Done after Forget = %v, %v", done, err)
	}
	if got, want := fmt.Sprint(rows), "[mon 1 wed 6 thu 8]"; got != want {
		t.Errorf("got the rows %s, want %s", got, want)
	}
}

func TestLedgerClearsOutputWithoutARecord(t *testing.T) {
	l, calls := new(locktest.Ledger[int]), 0
	tokens := map[string]fence.Token{"a": 1}
	count := func(int) error { calls++; return nil }
	if err := errors.Join(l.Undo(t.Context(), "job", "1", tokens, count), l.Tables(l).Clear(t.Context(), "job", "1", tokens, count)); err != nil || calls != 1 {
		t.Errorf("got %v after %d calls, want only that of Clear", err, calls)
	}
}
