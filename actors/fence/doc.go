// Package fence defines the contract for stores that check fencing tokens: a write is rejected if
// the store has already accepted a higher token in the same scope.
//
// The package contains the [Store] interface, its errors, an in-memory implementation, and the
// types for publishing files. Each real store has its own package, so that a program links only
// what it uses:
//
//	fence/sqlfence    PostgreSQL, SQLite, MySQL and MariaDB over database/sql
//	fence/filefence   files and directories on a local POSIX file system
//	fence/s3fence     files and directories in an S3-compatible object store (experimental)
//	fence/fencetest   conformance tests for Store implementations
//
// A store decides by the token alone. It consults neither the lock service nor a clock, and it
// compares and writes in one atomic step.
//
// See docs/guides/fencing.md for how to choose a store, and for the limits of fencing.
package fence
