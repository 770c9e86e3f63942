//go:build integration

package sqlstores

import (
	"database/sql"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
)

// These tests cover lkactor_done and lkactor_record of docs/deploy/fence.sql.

const fenceSQL = "../../../../docs/deploy/fence.sql"

// newScriptHarness returns a harness with a database of its own, in which it has run a file.
func newScriptHarness(t *testing.T, file string) *harness {
	h := newHarness(t, postgres)
	h.exec("CREATE DATABASE " + h.table)
	h.dsn = func(addr string) string { return "postgres://postgres@" + addr + "/" + h.table + "?sslmode=disable" }
	h = h.connect(h.location)
	h.execFile(file)
	return h
}

func (h *harness) execFile(file string) {
	text, err := os.ReadFile(file)
	h.check(err)
	h.exec(string(text))
}

// wantAnswer runs a query in a transaction that is fenced for the scopes, and compares its result
// or SQLSTATE. The statements of setup come before the query.
func (h *harness) wantAnswer(scopes []string, query, want string, setup ...string) {
	h.Helper()
	tx, err := h.db.BeginTx(h.ctx, nil)
	h.check(err)
	defer func() { _ = tx.Commit() }() // like a script that ignores errors
	for _, scope := range scopes {
		_, err := tx.Exec("SELECT lkactor_fence($1, 1)", scope)
		h.check(err)
	}
	for _, statement := range setup {
		_, err := tx.Exec(statement)
		h.check(err)
	}
	var got string
	if err = tx.QueryRow("SELECT " + query).Scan(&got); err != nil {
		got = sqlStateOf(err)
	}
	if got != want {
		h.Errorf("%s under %q: got %q (%v), want %q", query, scopes, got, err, want)
	}
}

func sqlStateOf(err error) string {
	if pgErr, ok := errors.AsType[*pgconn.PgError](err); ok {
		return pgErr.Code
	}
	return fmt.Sprint(err)
}

const (
	askMonday    = "lkactor_done('load', 'mon')"
	recordMonday = "lkactor_record('load', 'mon')"
)

func TestSQLLedgerFunctions(t *testing.T) {
	h := newScriptHarness(t, fenceSQL)
	pool := []string{"pool#0"}
	h.wantAnswer(nil, askMonday, "false")
	h.exec("SELECT lkactor_fence('pool#0', 1)") // autocommit
	h.wantAnswer(nil, recordMonday, "LK002")
	h.wantAnswer(pool, recordMonday+"::text || 1/(random()*0)::int", "22012") // is rolled back
	h.wantAnswer(pool, askMonday, "false")
	h.wantAnswer(pool, recordMonday, "")
	h.wantAnswer([]string{"pool#1", "pool#2"}, askMonday, "true")
	h.wantAnswer(pool, recordMonday, "LK003")
	h.wantAnswer(pool, "lkactor_done('load', 'Mon')", "false")

	for _, tt := range []struct{ change, unfenced, done, record string }{
		{`locks = '["other"]'`, "true", "LK005", "LK005"},
		{`locks = '["other", "pool"]'`, "true", "LK005", "LK005"},
		{`locks = '[]'`, "true", "LK005", "LK005"},
		{`locks = '"pool"'`, "true", "LK005", "LK005"},
		{`locks = 'pool'`, "true", "LK005", "LK005"},
		{`locks = '[ "p\u006fol", "pool" ]'`, "true", "true", "LK003"},
		{`locks = ''`, "true", "true", "LK003"},
		{`locks = NULL`, "true", "true", "LK003"},
		{`done_at = NULL`, "false", "LK004", "LK004"},
	} {
		h.exec("UPDATE lkactor_ledger SET " + tt.change)
		h.wantAnswer(nil, askMonday, tt.unfenced)
		h.wantAnswer(pool, askMonday, tt.done)
		h.wantAnswer(pool, recordMonday, tt.record)
	}

	h.wantAnswer(pool, "lkactor_record(repeat('é', 512), repeat('é', 512))", "")
	for _, args := range []string{"'', 'a'", "'a', ''", "NULL, 'a'", "'a', NULL", "'a', repeat('é', 513)"} {
		h.wantAnswer(pool, "lkactor_done("+args+")", "22023")
		h.wantAnswer(pool, "lkactor_record("+args+")", "22023")
	}
}

func TestSQLLedgerNoticesAMissingGrantBeforeTheWork(t *testing.T) {
	h := newScriptHarness(t, fenceSQL)
	role, lock := h.table, []string{"lock"}
	become := "SET LOCAL ROLE " + role
	h.exec("CREATE ROLE " + role)
	h.wantAnswer(nil, askMonday, "42501", become)
	h.exec("GRANT SELECT ON lkactor_ledger TO " + role)
	h.wantAnswer(nil, askMonday, "false", become)
	h.wantAnswer(lock, askMonday, "42501", become)
	h.exec("GRANT INSERT ON lkactor_ledger TO " + role)
	h.wantAnswer(lock, recordMonday, "", become)
}

func TestSQLLedgerWaitsForAWriterInAnotherSlot(t *testing.T) {
	h := newScriptHarness(t, fenceSQL)
	second := make(chan error, 1)
	_, err := h.ledger().Commit(h.ctx, "load", "mon", map[string]fence.Token{"pool#0": 1}, func(*sql.Tx) error {
		go func() {
			_, err := h.db.ExecContext(h.ctx, "SELECT lkactor_fence('pool#1', 1); SELECT "+recordMonday)
			second <- err
		}()
		h.awaitWaiter()
		return nil
	})
	h.check(err)
	if got := sqlStateOf(<-second); got != "LK003" {
		t.Errorf("the second writer got %s, want LK003", got)
	}
}

func TestSQLLedgerKeepsUnrelatedSerializableJobsApart(t *testing.T) {
	h := newScriptHarness(t, fenceSQL)
	// In the second round, job 0 is skipped and the others have new work.
	for round := range 2 {
		jobs := make([]*sql.Tx, 4)
		done := make([]bool, len(jobs))
		for i := range jobs {
			tx, err := h.db.BeginTx(h.ctx, &sql.TxOptions{Isolation: sql.LevelSerializable})
			h.check(err)
			defer func() { _ = tx.Rollback() }()
			jobs[i] = tx
			_, err = tx.Exec("SELECT lkactor_fence($1, 1)", fmt.Sprint(i))
			h.check(err)
			h.check(tx.QueryRow("SELECT lkactor_done($1, $2)", fmt.Sprint(i), fmt.Sprint(i*round)).Scan(&done[i]))
			if want := round == 1 && i == 0; done[i] != want {
				t.Fatalf("job %d in round %d: got done = %t, want %t", i, round, done[i], want)
			}
		}
		for i, tx := range jobs {
			if !done[i] {
				_, err := tx.Exec("SELECT lkactor_record($1, $2)", fmt.Sprint(i), fmt.Sprint(i*round))
				h.check(err)
			}
		}
		for _, tx := range jobs {
			h.check(tx.Commit())
		}
	}
}

const pythonLedgerWriter = `
import sys, lkactor, psycopg
dsn, value, *scopes = sys.argv[1:]
ledger = lkactor.Ledger(psycopg.connect(dsn))
try:
    ran = ledger.commit("é", value, [(scope, 1) for scope in scopes], lambda cursor: None)
    print("ran" if ran else "skipped")
except lkactor.WrongScopeError:
    print("refused")
`

func TestLedgersReadEachOthersRecords(t *testing.T) {
	h := newScriptHarness(t, fenceSQL)
	// Each writer returns "ran", "skipped", "refused" for other locks, or an error's text.
	writers := map[string]func(value string, scopes ...string) string{
		"Go": func(value string, scopes ...string) string {
			tokens := make(map[string]fence.Token)
			for _, scope := range scopes {
				tokens[scope] = 1
			}
			ran, err := sqlfence.NewLedger(h.db, h.dialect).Commit(h.ctx, "é", value, tokens, noop)
			switch {
			case errors.Is(err, fence.ErrWrongScope):
				return "refused"
			case err != nil:
				return err.Error()
			case ran:
				return "ran"
			}
			return "skipped"
		},
		"Python": func(value string, scopes ...string) string {
			args := append([]string{"-c", pythonLedgerWriter, h.dsn(h.location), value}, scopes...)
			cmd := exec.CommandContext(h.ctx, "python3", args...)
			cmd.Dir = "../../../client/python"
			out, err := cmd.CombinedOutput()
			if err != nil {
				return fmt.Sprintf("%v: %s", err, out)
			}
			return strings.TrimSpace(string(out))
		},
		"SQL": func(value string, scopes ...string) string {
			_, err := h.db.ExecContext(h.ctx, "SELECT lkactor_fence('"+strings.Join(scopes, "', 1), lkactor_fence('")+
				"', 1); SELECT lkactor_record('é', '"+value+"')")
			switch {
			case err == nil:
				return "ran"
			case sqlStateOf(err) == "LK003":
				return "skipped"
			case sqlStateOf(err) == "LK005":
				return "refused"
			}
			return err.Error()
		},
	}
	const odd = `Z<é>"\#1x😀` // each language escapes this differently
	for first, write := range writers {
		if got := write(first, odd, "pool#0", "pool#10"); got != "ran" {
			t.Fatalf("%s: got %s, want ran", first, got)
		}
		for second, read := range writers {
			got := []string{read(first, odd, "pool#2"), read(first, "pool#0"), read(first, odd, "pool#0", "x")}
			if got, want := strings.Join(got, " "), "skipped refused refused"; got != want {
				t.Errorf("%s after %s: got %s, want %s", second, first, got, want)
			}
		}
	}
}

func TestGoComparesHandWrittenLocksAsASet(t *testing.T) {
	h := newScriptHarness(t, fenceSQL)
	h.exec(`INSERT INTO lkactor_ledger VALUES ('load', 'mon', now(), '["b", "a", "b"]')`)
	ran, err := h.ledger().Commit(h.ctx, "load", "mon", map[string]fence.Token{"a": 1, "b": 1}, noop)
	if ran || err != nil {
		t.Errorf("got %t, %v, want a skip", ran, err)
	}
}

func TestInstallationOverAnOlderOneKeepsTokensAndRecords(t *testing.T) {
	h := newScriptHarness(t, "testdata/fence-without-ledger.sql")
	h.exec("SELECT lkactor_fence('lock' || n, n) FROM generate_series(1, 100) AS n")
	const tokens = "SELECT array_agg(f ORDER BY scope)::text FROM lkactor_fence AS f"
	before := h.query(tokens)
	h.execFile(fenceSQL)
	h.wantAnswer([]string{"lock1"}, recordMonday, "")
	h.execFile(fenceSQL)
	h.wantAnswer([]string{"lock1"}, askMonday, "true")
	h.wantAnswer(nil, "lkactor_fence('lock2', 1)", "LK001")
	if after := h.query(tokens); after != before {
		t.Errorf("the tokens changed from %s to %s", before, after)
	}
}

func TestDocumentedLedgerScript(t *testing.T) {
	h := newScriptHarness(t, fenceSQL)
	h.exec(`CREATE TABLE export (day date, total int); CREATE TRIGGER fence BEFORE INSERT OR DELETE ON export
		EXECUTE FUNCTION lkactor_require_fence('exports/daily')`)
	dir := t.TempDir()
	program := filepath.Join(dir, "lkactor")
	build := exec.CommandContext(h.ctx, "go", "build", "-o", program, "./cmd/lkactor")
	build.Dir = "../../../.."
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	h.check(err)
	addr := listener.Addr().String()
	h.check(listener.Close())
	host, port, _ := net.SplitHostPort(h.location)
	lkactor := func(args ...string) *exec.Cmd {
		cmd := exec.CommandContext(h.ctx, program, args...)
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "LKACTOR_SERVER=" + addr,
			"PGHOST=" + host, "PGPORT=" + port, "PGUSER=postgres", "PGDATABASE=" + h.table}
		return cmd
	}
	server := lkactor("serve", "--memory", "--listen", addr)
	h.check(server.Start())
	defer func() {
		_ = server.Process.Kill()
		_ = server.Wait()
	}()

	script := h.documentBlocks("psql -X", 1)[0]
	load := func(lock, day string, wantCode int, wantOutput, wantRows string) {
		t.Helper()
		cmd := lkactor("run", "--connect-timeout", "1m", "--lock", lock, "--", "sh", "-c", script, "load.sh", day)
		out, _ := cmd.CombinedOutput()
		code, rows := cmd.ProcessState.ExitCode(), h.query("SELECT count(*) FROM export")
		if code != wantCode || rows != wantRows || !strings.Contains(string(out), wantOutput) {
			t.Fatalf("got exit code %d and %s rows, want %d, %s and %q:\n%s", code, rows, wantCode, wantRows, wantOutput, out)
		}
	}
	load("exports/daily", "2026-03-02", 0, "INSERT", "1")
	load("exports/daily", "2026-03-02", 0, "already done", "1")
	load("other", "2026-03-02", 3, "under the locks", "1")

	// Unlike a driver, psql commits each statement separately unless the text has BEGIN.
	repeat := exec.CommandContext(h.ctx, "psql", "-X", "-v", "ON_ERROR_STOP=1", h.dsn(h.location))
	repeat.Stdin = strings.NewReader(h.documentBlocks("BEGIN;", 1)[0])
	if out, err := repeat.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	load("exports/daily", "2026-03-02", 0, "INSERT", "1")

	h.exec(h.documentBlocks("INSERT INTO lkactor_ledger", 1)[0])
	load("exports/daily", "2026-03-01", 0, "already done", "1")
}
