package fencetest

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors/fence"
)

// bugsByCheck lists the bugs of fakeStore that each check must find on its own.
var bugsByCheck = map[string][]string{
	"stale tokens": {
		"ignores tokens", "off by one", "writes before comparing", "records a stale token",
		"does not fence new keys", "does not fence large values", "returns a bare ErrStaleToken",
		"reports the wrong token", "always conflicts",
	},
	"token range": {
		"compares as int32", "compares as uint32", "compares as float64", "compares as text",
		"persists as float64", "forgets tokens on open", "forgets values on open", "fails to close",
	},
	"equal tokens":       {"rejects equal tokens", "keeps the first value", "does not truncate", "finds missing keys"},
	"recorded tokens":    {"skips unchanged values"},
	"paused writer":      {"ignores tokens", "has one token per key", "writes before comparing"},
	"independent scopes": {"has one token for all scopes", "shares keys between scopes", "joins scope and key"},
	"unusual names":      {"folds case", "trims spaces", "stops at NUL", "cleans paths", "truncates names"},
	"unusual values":     {"drops empty values", "replaces invalid UTF-8"},
	"invalid arguments":  {"skips validation"},
	"canceled context":   {"ignores the context"},
	"interrupted write":  {"ignores the context", "writes the value first", "reports interruption as stale"},
	"linearizability": {
		"unlocks after comparing", "reports a conflict after writing", "ignores tokens",
		"keeps the first value", "records a stale token",
	},
}

func TestCorrectStorePasses(t *testing.T) {
	db := newFakeDB("")
	if err := TestStore(t.Context(), db.open); err != nil {
		t.Error(err)
	}
	if err := TestCrashes(t.Context(), db.open, db.openCrashing); err != nil {
		t.Error(err)
	}
}

func TestChecksFindBugs(t *testing.T) {
	for _, c := range checks {
		if len(bugsByCheck[c.name]) == 0 {
			t.Errorf("no bug exercises the check %q", c.name)
		}
		for _, bug := range bugsByCheck[c.name] {
			// In a bubble, a sleeping store reliably lets all other goroutines run.
			synctest.Test(t, func(t *testing.T) {
				if c.run(t.Context(), newFakeDB(bug).open) == nil {
					t.Errorf("the check %q passes a store that %s", c.name, bug)
				}
			})
		}
	}
}

func TestCrashesFindsBugs(t *testing.T) {
	for _, bug := range []string{
		"writes the value first", "reports interruption as success", "reports interruption as stale",
		"hides an unknown outcome", "never crashes",
	} {
		db := newFakeDB(bug)
		if TestCrashes(t.Context(), db.open, db.openCrashing) == nil {
			t.Errorf("TestCrashes passes a store that %s", bug)
		}
	}
}

// A hangingStore blocks every write until its context is done.
type hangingStore struct{ fence.Store }

func (hangingStore) Write(ctx context.Context, _, _, _ string, _ fence.Token) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestDeadlineStopsHangingStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		open := func() fence.Store { return hangingStore{new(fence.Memory)} }
		err := TestStore(ctx, open)
		if err == nil {
			t.Error("TestStore passes a store that hangs")
		}
	})
}

// An unreliableStore drops or applies some writes without reporting which.
type unreliableStore struct{ fence.Store }

func (s unreliableStore) Write(ctx context.Context, scope, key, value string, token fence.Token) error {
	switch value {
	case "0.3":
		return fence.ErrOutcomeUnknown
	case "1.3", "2.9":
		_ = s.Store.Write(ctx, scope, key, value, token)
		return fence.ErrOutcomeUnknown
	}
	return s.Store.Write(ctx, scope, key, value, token)
}

func TestUnknownOutcomesAreLinearizable(t *testing.T) {
	store := unreliableStore{new(fence.Memory)}
	c := check{"linearizability", checkLinearizability}
	open := func() fence.Store { return store }
	if err := c.run(t.Context(), open); err != nil {
		t.Error(err)
	}
}
