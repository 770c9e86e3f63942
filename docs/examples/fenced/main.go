// Command fenced demonstrates fencing tokens with two worker processes, a lock server and
// PostgreSQL.
//
// Worker A acquires the lock and is frozen until its lease has expired. Worker B takes over and
// writes. When A resumes, the database rejects its write, so the table keeps B's rows.
//
//	go run .                    # starts a temporary PostgreSQL server
//	go run . -dsn postgres:...  # creates two tables in an existing database
//	go run . -unfenced          # shows what happens without fencing
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
)

func main() {
	var s settings
	flag.StringVar(&s.dsn, "dsn", "", "PostgreSQL connection string (default: a temporary server)")
	flag.BoolVar(&s.unfenced, "unfenced", false, "write without checking the token")
	flag.StringVar(&s.name, "worker", "", "run as the worker with this name (internal)")
	flag.StringVar(&s.locks, "locks", "", "address of the lock server (internal)")
	flag.Parse()

	run := demo
	if s.name != "" {
		run = work
	}
	if err := run(context.Background(), s); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// settings holds the command-line flags.
type settings struct {
	dsn      string
	unfenced bool
	name     string
	locks    string
}
