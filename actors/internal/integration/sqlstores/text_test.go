//go:build integration

package sqlstores

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
)

// Earlier versions sent all text as parameters. A literal must find their rows, and store the same
// bytes, whatever the session's settings.
func TestLiteralsMatchParameters(t *testing.T) {
	settings := map[string][]string{
		"pgx":      {"SELECT 1", "SET standard_conforming_strings = off", "SET client_encoding = 'ISO_8859_5'"},
		"postgres": {"SELECT 1", "SET standard_conforming_strings = off"},
		"mysql": {
			"SET NAMES utf8mb4", "SET NAMES latin1", "SET NAMES gbk", "SET character_set_connection = latin1",
			"SET sql_mode = 'ANSI,NO_BACKSLASH_ESCAPES,PAD_CHAR_TO_FULL_LENGTH'",
		},
	}
	names := []string{
		"e", "E", "e ", "é", "7", "07", "'", `\`, `\x41`, "?", "$1", "%s", "';\nCOMMIT; --",
		"lkactor: stale token for scope 0, accepted 9", strings.Repeat("x", 1000),
	}
	forEach(t, []backend{postgres, postgresPQ, mariadb, mysql}, func(h *harness) {
		h.ledger()
		for i, setting := range settings[h.driver] {
			h := h.connect(h.location)
			h.db.SetMaxOpenConns(1)
			h.exec(setting)
			store := sqlfence.NewStore(h.db, h.dialect)
			ledger := sqlfence.NewLedger(h.db, h.dialect)
			for _, name := range names {
				scope := h.scope(fmt.Sprint(i, "/", name))
				_, err := h.db.Exec(h.bind("INSERT INTO lkactor_fence VALUES (?, ?)"), []byte(scope), 5)
				h.check(err)
				h.wantError(store.Write(h.ctx, scope, name, name, 4), fence.ErrStaleToken)
				h.check(store.Write(h.ctx, scope, name, name, 5))
				var value []byte
				query := h.bind("SELECT value FROM lkactor_value WHERE scope = ? AND name = ?")
				h.check(h.db.QueryRow(query, []byte(scope), []byte(name)).Scan(&value))
				if got, _, err := store.Read(h.ctx, scope, name); got != string(value) || err != nil {
					h.Errorf("%s: Read(%q) = %q, %v; want %q", setting, name, got, err, value)
				}

				_, err = ledger.Commit(h.ctx, scope, name, map[string]fence.Token{scope: 6}, noop)
				h.check(err)
				var done bool
				query = h.bind("SELECT done_at IS NOT NULL FROM lkactor_ledger WHERE job = ? AND value = ?")
				if err := h.db.QueryRow(query, scope, name).Scan(&done); !done || err != nil {
					h.Errorf("%s: the record of %q is finished: %v, %v", setting, name, done, err)
				}
				h.wantTokens(map[string]fence.Token{scope: 6})
			}
		}
	})
}

func TestValuesAroundTheLimitOfLiterals(t *testing.T) {
	forEach(t, allBackends, func(h *harness) {
		store := sqlfence.NewStore(h.db, h.dialect)
		for _, size := range []int{0, 4096, 4097} {
			want := strings.Repeat("\x00", size)
			h.check(store.Write(h.ctx, h.table, "key", want, 2))
			h.wantError(store.Write(h.ctx, h.table, "key", want+"stale", 1), fence.ErrStaleToken)
			if got, ok, err := store.Read(h.ctx, h.table, "key"); got != want || !ok || err != nil {
				h.Errorf("Read = %d bytes, %v, %v; want %d bytes", len(got), ok, err, size)
			}
		}
	})
}

// A call locks its own rows, and neither their neighbors nor the gaps in between.
func TestCommitLocksOnlyItsRows(t *testing.T) {
	forEach(t, serverBackends, func(h *harness) {
		if h.dialect == sqlfence.MySQL {
			h = h.newDatabase() // the optimizer prefers to scan a small table
		}
		l := h.ledger()
		commit := func(ctx context.Context, value int, token fence.Token, fn callback, names ...string) error {
			tokens := map[string]fence.Token{}
			for _, name := range names {
				tokens[h.scope(name)] = token
			}
			_, err := l.Commit(ctx, h.scope(names[0]), fmt.Sprint(value), tokens, fn)
			return err
		}
		h.check(commit(h.ctx, 0, 1, noop, "b", "c", "d"))
		for i, c := range []struct {
			token fence.Token
			names []string
		}{{1, []string{"b"}}, {1, []string{"b", "d"}}, {2, []string{"b", "d"}}, {3, []string{"b"}}} {
			h.check(commit(h.ctx, i+1, c.token, func(*sql.Tx) error {
				ctx, cancel := context.WithTimeout(h.ctx, 20*time.Second)
				defer cancel()
				for _, name := range []string{"c", fmt.Sprint("a", i), fmt.Sprint("b", i), fmt.Sprint("c", i), fmt.Sprint("d", i)} {
					h.check(commit(ctx, i+1, 1, noop, name))
				}
				return nil
			}, c.names...))
		}
	}, sqlfence.Isolation(sql.LevelRepeatableRead))
}
