// Package storetest tests the fenced stores on PostgreSQL, MariaDB and SQLite.
//
// It is a separate module to keep the drivers out of the main module's dependencies. The Debian
// packages postgresql, mariadb-server-core and mariadb-client-core must be installed; a missing
// server fails the tests.
//
//	cd lockactor/fence/storetest
//	go test ./...
//	go test -run '^$' -bench . .
package storetest
