//go:build integration

package sqlstores

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
	"github.com/leasekeeper/lkactor/actors/graph"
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
				if name == "é" && (strings.Contains(setting, "client_encoding") || strings.Contains(setting, "_connection")) {
					continue // see TestConvertingConnectionIsRefused
				}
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

// documentedConversion returns the script that converts the names in the given kind of database.
func (h *harness) documentedConversion(database string) string {
	text, err := os.ReadFile("../../../../docs/deploy/convert-names-" + database + ".sql")
	h.check(err)
	return string(text)
}

// createEncodedDatabase creates a PostgreSQL database, and returns a function that connects to it.
// The options of a connection must be empty or end in "&".
func (h *harness) createEncodedDatabase(encoding string) func(options string) (*sql.DB, sqlfence.Ledger) {
	h.exec(fmt.Sprintf("CREATE DATABASE %s ENCODING '%s' LOCALE 'C' TEMPLATE template0", h.table, encoding))
	return func(options string) (*sql.DB, sqlfence.Ledger) {
		db, err := sql.Open("pgx", strings.Replace(h.dsn(h.location), "/postgres?", "/"+h.table+"?"+options, 1))
		h.check(err)
		h.Cleanup(func() { db.Close() })
		return db, sqlfence.NewLedger(db, h.dialect)
	}
}

func TestLatin1ConnectionIsRefused(t *testing.T) {
	h := newHarness(t, postgres)
	_, latin1 := h.createEncodedDatabase("LATIN1")("")
	h.check(latin1.CreateSchema(h.ctx))
	tokens := map[string]fence.Token{"Genève": 1}
	_, err := latin1.Commit(h.ctx, "Zürich", "mon", tokens, h.mustNotRun)
	h.wantAdvice(err, "client_encoding=UTF8")
	_, err = latin1.Done(h.ctx, "Bern", "März")
	h.wantError(err, fence.ErrInvalid)
	mail := graph.Checkpoint(latin1, "mail", func(context.Context, graph.Attempt) error { return h.mustNotRun(nil) })
	_, err = graph.Run(h.ctx, h.engine(), h.graph("mon", graph.Task{Name: "Zürich", Work: mail}))
	h.wantError(err, fence.ErrInvalid)
	_, err = latin1.Commit(h.ctx, "Bern", "mon", tokens, noop)
	h.check(err)
}

func TestDocumentedConversionOnPostgreSQL(t *testing.T) {
	for _, test := range []struct {
		database, client string
		names            []string // written by a converting connection
		correct          []string // written by a UTF-8 connection, although some look converted
		foreign          string   // a name that the database cannot hold, so no other client uses it
	}{
		{"LATIN1", "LATIN1", []string{"Zürich", "Ávila"}, []string{"«café»", "É»", "À«", "í°°"}, "Łódź"},
		{"LATIN2", "LATIN2", []string{"Łódź", "Plzeň"}, []string{"PÓŁNOC", "Győr"}, "Genève"},
		{"LATIN9", "LATIN9", []string{"cœur", "5 €", "Šiauliai"}, []string{"«Œuvre»", "É»"}, "½"},
		{"WIN1252", "WIN1252", []string{"Ávila", "5 €", "„Öl“"}, []string{"CAFÉ’S", "é…”"}, "Łódź"},
		{"UTF8", "LATIN1", []string{"Zürich", "Łódź"}, []string{"«café»", "東京"}, "unused"},
	} {
		t.Run(test.database, func(t *testing.T) {
			h := newHarness(t, postgres)
			open := h.createEncodedDatabase(test.database)
			converting, _ := open("client_encoding=" + test.client + "&")
			db, ledger := open("client_encoding=UTF8&")
			h.check(ledger.CreateSchema(h.ctx))

			type record struct{ job, value, lock string }
			var done []record
			insert := func(r record) {
				_, err := converting.Exec("INSERT INTO lkactor_ledger VALUES ($1, $2, now(), $3)",
					r.job, r.value, `["`+r.lock+`"]`)
				h.check(err)
			}
			commit := func(r record, fn callback) error {
				_, err := ledger.Commit(h.ctx, r.job, r.value, map[string]fence.Token{r.lock: 1}, fn)
				return err
			}
			insert(record{test.foreign, "mon", "lock"})
			for i, name := range test.names {
				done = append(done, record{name, "mon", "lock"}, record{"job", name, "lock"},
					record{"job", fmt.Sprint(i), name}, record{name, name, name})
			}
			for _, r := range done {
				insert(r)
			}
			h.check(commit(done[0], noop)) // work that has already been repeated
			for _, name := range append(test.correct, "Bern") {
				r := record{name, "mon", "lock"}
				h.check(commit(r, noop))
				done = append(done, r)
			}
			_, err := converting.Exec("INSERT INTO lkactor_ledger VALUES ($1, 'unfinished', NULL, NULL)", test.names[0])
			h.check(err)

			statement := h.documentedConversion("postgresql")
			if test.client != test.database {
				statement = strings.Replace(statement, "getdatabaseencoding()", "'"+test.client+"'", 1)
			}
			for range 2 {
				_, err := db.Exec(statement)
				h.check(err)
				for _, r := range done {
					h.check(commit(r, h.mustNotRun))
				}
				h.wantError(commit(record{test.names[0], "unfinished", "lock"}, h.mustNotRun), sqlfence.ErrTxEnded)
				var rows int
				h.check(db.QueryRow("SELECT count(*) FROM lkactor_ledger").Scan(&rows))
				if want := len(done) + 2; rows != want { // with the foreign and the unfinished record
					t.Errorf("the ledger has %d rows, want %d", rows, want)
				}
			}
		})
	}
}

func TestConvertingConnectionIsRefused(t *testing.T) {
	forEach(t, mysqlBackends, func(h *harness) {
		h = h.newDatabase()
		h.ledger()
		store := sqlfence.NewStore(h.db, h.dialect)
		h.check(store.CreateSchema(h.ctx))
		for charset, name := range map[string]string{"utf16": "Bern", "latin1": "Zürich"} {
			h := h.connect(h.location)
			h.db.SetMaxOpenConns(1)
			h.exec("SET character_set_connection = " + charset)
			_, commitErr := sqlfence.NewLedger(h.db, h.dialect).Commit(h.ctx, name, "mon", h.slot(0), h.mustNotRun)
			writeErr := sqlfence.NewStore(h.db, h.dialect).Write(h.ctx, "scope", name, "value", 1)
			for _, err := range []error{commitErr, writeErr, h.fence.Guard(h.ctx, name, 1, h.mustNotRun)} {
				h.wantError(err, fence.ErrInvalid)
				h.wantAdvice(err, "charset=utf8mb4")
			}
			if charset == "utf16" { // as before
				_, err := h.db.Exec("INSERT INTO lkactor_fence VALUES (?, 7), (?, 7)", "Bern", "Köln")
				h.check(err)
			}
		}
		h.exec(h.documentedConversion("mysql"))
		h.wantError(h.fence.Guard(h.ctx, "Bern", 6, h.mustNotRun), fence.ErrStaleToken)
		h.wantError(h.fence.Guard(h.ctx, "Köln", 6, h.mustNotRun), fence.ErrStaleToken)
	})
}

// The list of locks is too long for a literal, so the record begins in a request of its own.
func TestCommitWithLongListOfLocks(t *testing.T) {
	forEach(t, allBackends, func(h *harness) {
		h.ledger()
		tokens := map[string]fence.Token{}
		for i := range 5 {
			tokens[h.scope(fmt.Sprint(i, strings.Repeat("x", 1000)))] = 2
		}
		h.wantCommit("mon", tokens, noop, true)
		h.wantCommit("mon", tokens, h.mustNotRun, false)
	})
}

// PostgreSQL logs the text of a failed request, and shows it to monitoring tools.
func TestValueIsNotInTextOfRequest(t *testing.T) {
	forEach(t, postgresBackends, func(h *harness) {
		h = h.newDatabase()
		store := sqlfence.NewStore(h.db, h.dialect)
		h.check(store.CreateSchema(h.ctx))
		h.exec("ALTER TABLE lkactor_value ADD request text DEFAULT current_query()")
		h.check(store.Write(h.ctx, h.table, "key", "secret", 1))
		request := h.query("SELECT request FROM lkactor_value")
		if strings.Contains(request, "secret") || strings.Contains(request, fmt.Sprintf("%x", "secret")) {
			h.Errorf("the value is in the request %q", request)
		}
	})
}

func TestQuotedJobIsNotAStaleToken(t *testing.T) {
	forEach(t, postgresBackends, func(h *harness) {
		h = h.newDatabase()
		l := h.ledger()
		h.exec(`CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'unknown job %', NEW.job; END $$`)
		h.exec("CREATE TRIGGER refuse BEFORE INSERT ON lkactor_ledger FOR EACH ROW EXECUTE PROCEDURE refuse()")
		_, err := l.Commit(h.ctx, "lkactor: stale token for scope 0, accepted 9", "mon", h.slot(0), h.mustNotRun)
		h.wantAdvice(err, "unknown job")
	})
}

// With this trigger, the upsert of a stale token returns no row to compare.
func TestF1_SkippedUpdateDoesNotAcceptStaleToken(t *testing.T) {
	forEach(t, postgresBackends, func(h *harness) {
		h = h.newDatabase()
		h.exec(`CREATE TRIGGER skip BEFORE UPDATE ON lkactor_fence
			FOR EACH ROW EXECUTE PROCEDURE suppress_redundant_updates_trigger()`)
		h.check(h.guard(2, noop))
		if err := h.guard(1, noop); err == nil {
			h.Error("a stale token was accepted")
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
