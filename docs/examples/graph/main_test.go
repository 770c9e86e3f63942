//go:build integration

package main

import (
	"database/sql"
	"errors"
	"testing"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/testutil/sqltest"
)

func TestScheduleFencesItsWrites(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	server, err := sqltest.Postgres()
	check(err)
	defer func() { check(server.Stop()) }()
	url := sqltest.PostgresDSN(server.Addr)
	db, err := sql.Open("pgx", url)
	check(err)
	defer db.Close()

	for range 2 { // the tokens of a new engine must be accepted too
		check(schedule(t.Context(), url))
	}
	var total int
	check(db.QueryRow("SELECT total FROM demo_report").Scan(&total))
	if total != 1042 {
		t.Errorf("the total is %d, want 1042", total)
	}

	_, err = db.Exec("UPDATE lkactor_fence SET token = 2 * token")
	check(err)
	if err := schedule(t.Context(), url); !errors.Is(err, client.ErrStaleToken) {
		t.Errorf("got error %v, want a stale token", err)
	}
}
