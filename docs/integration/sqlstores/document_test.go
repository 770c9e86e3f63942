//go:build integration

package sqlstores

import (
	"database/sql"
	"errors"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/docs/internal/servers"
	"github.com/leasekeeper/lkactor/lockactor/fence"
	"github.com/leasekeeper/lkactor/lockactor/fence/sqlfence"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// The commands for psql in docs/FENCING.md refuse a job that is too late, and agree with Guard about who that is.
func TestF1_CommandsOfTheDocument(t *testing.T) {
	text, err := os.ReadFile("../../../docs/FENCING.md")
	if err != nil {
		t.Fatal(err)
	}
	blocks := regexp.MustCompile("(?s)```sh\n(psql.*?)```").FindAllStringSubmatch(string(text), -1)
	if len(blocks) != 2 {
		t.Fatalf("%d blocks of commands for psql, want one that creates the table and one that writes", len(blocks))
	}
	create, write := blocks[0][1], blocks[1][1]

	addr := postgres.addr(t)
	host, port, _ := net.SplitHostPort(addr)
	db := open(t, "pgx", servers.PostgresDSN(addr))
	if _, err := db.Exec(`CREATE TABLE export (day date, total int); INSERT INTO export VALUES ('2026-03-01', 0)`); err != nil {
		t.Fatal(err)
	}
	run := func(commands, token string) (string, error) {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", commands)
		cmd.Env = append(os.Environ(), "PGHOST="+host, "PGPORT="+port, "PGUSER=postgres", "LKACTOR_TOKEN="+token)
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	total := func(want int) {
		t.Helper()
		var got int
		if err := db.QueryRow(`SELECT total FROM export`).Scan(&got); err != nil || got != want {
			t.Errorf("the total is %d, want %d: %v", got, want, err)
		}
	}
	if out, err := run(create, ""); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if out, err := run(write, "71"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	total(1042)

	f := sqlfence.New(db, sqlfence.PostgreSQL)
	guard := func(token lease.Token) error {
		return f.Guard(t.Context(), "exports/daily", token, func(tx *sql.Tx) error {
			_, err := tx.Exec(`UPDATE export SET total = 7`)
			return err
		})
	}
	if err := guard(70); !errors.Is(err, fence.ErrStale) {
		t.Errorf("Guard with a token below that of the script: %v", err)
	}
	if err := guard(72); err != nil {
		t.Fatal(err)
	}
	out, err := run(write, "71")
	if err == nil || !strings.Contains(out, `violates check constraint "lkactor_fence_token_check"`) {
		t.Errorf("the script with a token below that of Guard: %v: %s", err, out)
	}
	total(7)
	if out, err := run(write, "72"); err != nil {
		t.Errorf("%v: %s", err, out)
	}
	total(1042)
}
