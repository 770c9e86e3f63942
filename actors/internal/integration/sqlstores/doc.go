// Package sqlstores tests package sqlfence on PostgreSQL, MariaDB and SQLite.
//
// The tests need the Debian packages postgresql, mariadb-server-core and mariadb-client-core, and a
// python3 with psycopg. They fail if a program is missing.
//
//	go test -C actors/internal/integration -tags integration ./sqlstores
//	go test -C actors/internal/integration -tags integration ./sqlstores -run '^$' -bench .
package sqlstores
