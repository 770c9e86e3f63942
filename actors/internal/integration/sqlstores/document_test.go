//go:build integration

package sqlstores

import (
	"database/sql"
	"fmt"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/leasekeeper/lkactor/actors/fence"
)

// documentBlocks returns the code blocks of docs/guides/fencing.md that start with prefix.
func (h *harness) documentBlocks(prefix string, want int) (blocks []string) {
	text, err := os.ReadFile("../../../../docs/guides/fencing.md")
	h.check(err)
	block := regexp.MustCompile("(?s)```\\w+\n(" + prefix + ".*?)```")
	for _, match := range block.FindAllStringSubmatch(string(text), -1) {
		blocks = append(blocks, match[1])
	}
	if len(blocks) != want {
		h.Fatalf("%d code blocks start with %q, want %d", len(blocks), prefix, want)
	}
	return blocks
}

// The psql commands reject a stale token, and share their tokens with Guard.
func TestDocumentedPsqlCommands(t *testing.T) {
	const scope = "exports/daily"
	h := newHarness(t, postgres)
	blocks := h.documentBlocks("psql -v", 2)
	create := blocks[0]
	write := blocks[1]
	host, port, _ := net.SplitHostPort(h.location)
	run := func(script, token, wantError string) {
		t.Helper()
		cmd := exec.CommandContext(h.ctx, "sh", "-c", script)
		cmd.Dir = "../../../.."
		cmd.Env = append(os.Environ(), "PGHOST="+host, "PGPORT="+port, "PGUSER=postgres", "PSQLRC="+os.DevNull,
			"LKACTOR_SCOPE="+scope, "LKACTOR_TOKEN="+token)
		out, err := cmd.CombinedOutput()
		failed := err != nil
		wantFailure := wantError != ""
		if failed != wantFailure || !strings.Contains(string(out), wantError) {
			t.Fatalf("token %s: got %v, want error %q:\n%s", token, err, wantError, out)
		}
	}
	wantTotal := func(want string) {
		t.Helper()
		if got := h.query("SELECT total FROM export"); got != want {
			t.Errorf("the total is %s, want %s", got, want)
		}
	}
	h.exec(`DROP TABLE IF EXISTS lkactor_fence, export;
		CREATE TABLE export (day date, total int); INSERT INTO export VALUES ('2026-03-01', 0)`)

	defer h.exec("DROP TABLE lkactor_fence") // the other tests run without its trigger
	run(create, "", "")
	run(`psql -c "UPDATE export SET total = 1"`, "", "not fenced")
	run(write, "", "LKACTOR_TOKEN") // as in a job with several locks
	wantTotal("0")
	run(write, "71", "")
	wantTotal("1042")

	h.wantError(h.fence.Guard(h.ctx, scope, 70, noop), fence.ErrStaleToken)
	h.check(h.fence.Guard(h.ctx, scope, 72, func(tx *sql.Tx) error {
		_, err := tx.Exec("UPDATE export SET total = 7")
		return err
	}))
	run(write, "71", "stale token 71: the store has accepted token 72")
	wantTotal("7")
	run(write, "72", "")
	wantTotal("1042")
}

// Of many concurrent writers, the one with the highest token wins.
func TestDocumentedSingleRowUpdate(t *testing.T) {
	const writers = 32
	h := newHarness(t, postgres)
	statement := h.documentBlocks("UPDATE report", 1)[0]
	h.exec(`DROP TABLE IF EXISTS report;
		CREATE TABLE report (id int, body text, token bigint NOT NULL DEFAULT 0); INSERT INTO report VALUES (1)`)
	update := func(token int) (rows int64) {
		result, err := h.db.ExecContext(h.ctx, statement, fmt.Sprint("by ", token), token, 1)
		if err != nil {
			h.wantError(err, nil)
			return 0
		}
		rows, err = result.RowsAffected()
		h.wantError(err, nil)
		return rows
	}
	var wg sync.WaitGroup
	// The highest token starts first, so that an unfenced update would be likely to overwrite it.
	for token := writers; token > 0; token-- {
		wg.Go(func() { update(token) })
	}
	wg.Wait()
	want := fmt.Sprint("by ", writers)
	if got := h.query("SELECT body FROM report"); got != want {
		t.Errorf("the row is %q, want %q", got, want)
	}
	stale := update(writers - 1)
	equal := update(writers)
	if stale != 0 || equal != 1 {
		t.Errorf("a stale token updated %d rows and an equal one %d, want 0 and 1", stale, equal)
	}
}
