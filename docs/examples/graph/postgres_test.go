//go:build integration

package main

import (
	"database/sql"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/testutil/sqltest"
)

func TestServiceThroughPgBouncerLimitsIdleTransactions(t *testing.T) {
	t.Parallel()
	postgres := must(sqltest.Postgres())
	defer postgres.Stop()
	db := must(sql.Open("pgx", sqltest.PostgresDSN(postgres.Addr)))
	defer db.Close()
	must(db.Exec(schema))
	must(db.Exec("ALTER TABLE demo_report ADD timeout text DEFAULT current_setting('idle_in_transaction_session_timeout')"))
	pooler := must(sqltest.PgBouncer(postgres.Addr))
	defer pooler.Stop()

	d := deployment{t, "", sqltest.PostgresDSN(pooler.Addr), "", time.Now().In(zone).AddDate(0, 0, -2)}
	leader, _, await := d.start()
	defer time.AfterFunc(20*time.Second, func() { _ = leader.Process.Kill() }).Stop()
	await(d.day(1) + " done ")
	d.want(true, "", "check")
	d.drain(leader)

	// The operator's own timeout stays in force.
	d.url = sqltest.PostgresDSN(postgres.Addr) + "&idle_in_transaction_session_timeout=5min"
	d.want(true, "", "redo", d.day(1))
	d.serveUntil(d.day(1) + " done ")
	var got string
	if err := db.QueryRow("SELECT string_agg(timeout, ' ' ORDER BY day) FROM demo_report").Scan(&got); got != "1min 5min" {
		t.Errorf("the tasks had the timeouts %q, want 1min and 5min; error %v", got, err)
	}
}
