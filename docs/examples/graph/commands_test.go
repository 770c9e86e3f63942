//go:build integration

package main

import (
	"context"
	"database/sql"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/graph"
)

// want runs a command, and checks whether it succeeds and what it prints.
func (d deployment) want(succeeds bool, text string, args ...string) {
	d.Helper()
	cmd := d.command(append([]string{"-listen", "127.0.0.1:0"}, args...)...)
	ctx, cancel := context.WithTimeout(d.Context(), 10*time.Second) // in case it starts the service
	defer cancel()
	var out strings.Builder
	cmd.Stderr = &out
	if err := cmd.Start(); err != nil {
		d.Fatal(err)
	}
	context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() })
	if err := cmd.Wait(); (err == nil) != succeeds || !strings.Contains(out.String(), text) {
		d.Fatalf("%q: got %v and %q, want success=%v and %q", args, err, &out, succeeds, text)
	}
}

// loaded returns a stopped deployment on SQLite whose three days are done.
func loaded(t *testing.T) (deployment, *sql.DB) {
	d := deployment{t, t.TempDir(), "", "", time.Now().In(zone).AddDate(0, 0, -3)}
	d.serveUntil(d.day(2) + " done ")
	db := must(sql.Open("sqlite", filepath.Join(d.dir, "warehouse.db")))
	t.Cleanup(func() { db.Close() })
	return d, db
}

func (d deployment) serveUntil(text string) {
	cmd, _, await := d.start()
	await(text)
	d.drain(cmd)
}

func TestCommandsChangeRuns(t *testing.T) {
	t.Parallel()
	d, db := loaded(t)
	d.want(true, d.day(0)+" is done", "cancel", d.day(0))
	d.want(true, d.day(0)+" is queued", "redo", d.day(0), "refunds")
	d.want(true, d.day(2)+" is queued", "-redo", d.day(2))
	d.want(false, d.day(2)+" is queued behind "+d.day(0), "check")
	d.want(true, d.day(2)+" is done", "withdraw", d.day(0), d.day(2))
	d.want(true, d.day(1)+" is queued", "resume", d.day(1))
	d.want(true, d.day(1)+" is canceled", "cancel", d.day(1))
	d.want(true, "", "check")

	d.want(true, "pruned", "prune", d.day(3))
	d.want(true, "", "redo", d.day(0)) // it ended today
	d.want(true, "", "withdraw", d.day(0))
	must(db.Exec("UPDATE lkactor_runs SET ended_at = ended_at / 2"))
	d.want(true, "pruned", "prune", d.day(3))
	d.want(false, "pruned", "redo", d.day(0))
}

func TestCheckNamesAnEarlierDayThatHasFailed(t *testing.T) {
	t.Parallel()
	d, db := loaded(t)
	must(db.Exec("CREATE TRIGGER broken BEFORE INSERT ON demo_report BEGIN SELECT raise(ABORT, 'broken'); END"))
	d.want(true, "", "-redo", d.day(0), "-from", "report")
	d.serveUntil(d.day(0) + " failed ")
	d.want(false, d.day(0)+" has failed", "-check")
	d.want(false, "it blocks the later days", "check")
	d.want(true, "", "cancel", d.day(0))
	d.want(true, "", "-check")
}

func TestBadInputSaysHowToFixIt(t *testing.T) {
	t.Parallel()
	d, _ := loaded(t)
	d.want(false, "cancel DAY...", "cancle", d.day(0))
	d.want(false, "cancel DAY...", "cancel")
	d.want(false, "redo DAY [TASK]", "redo", d.day(0), "-from", "report")
	d.want(false, "YYYY-MM-DD", "resume", "5.1.2027")
	d.want(false, "YYYY-MM-DD", "-redo", "")
	d.want(false, "submits the days from "+d.day(0), "cancel", "1999-01-01")
	d.want(false, "its tasks are", "redo", d.day(0), "refund")
	d.want(false, "give today's date", "prune", d.day(400))
	d.want(false, "-from needs -redo", "-from", "report")
	d.want(false, "only one", "-check", "cancel", d.day(0))
	d.dir = t.TempDir()
	d.want(false, "set DATABASE_URL", "check")
}

func TestCheckNamesAnEarlierDayThatHasLostRecords(t *testing.T) {
	t.Parallel()
	d, db := loaded(t)
	must(db.Exec("DELETE FROM lkactor_ledger WHERE value = $1", d.day(0)))
	d.want(false, d.day(0)+" has failed (it had succeeded", "check")
}

func TestDescribeDoesNotCallASilentRunRunning(t *testing.T) {
	at := time.Date(2027, 1, 6, 3, 0, 0, 0, time.UTC)
	for want, info := range map[string]graph.RunInfo{
		"no heartbeat since 2027-01-06 04:00:00 CET": {State: graph.RunBegun, Silent: true, HeardAt: at},
		"is overdue": {State: graph.RunWanted, Silent: true, DueAt: at},
	} {
		if got := describe(info); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
