// Package bench measures the engine with plain go test. It holds nothing but benchmarks,
// and is imported by nobody.
//
// # How to run it
//
// From the root of the repository, run all benchmarks with:
//
//	go test ./bench -run '^$' -bench .
//
// To compare two commits, run the same benchmarks on both, six times at least, and give
// both files to benchstat (go install golang.org/x/perf/cmd/benchstat@latest):
//
//	go test ./bench -run '^$' -bench Bulk -count 6 > new.txt    # and old.txt on the other commit
//	benchstat old.txt new.txt
//
// To see how much longer the engine takes than the same rules in a plain loop, have
// benchstat put the levels side by side. +100% is twice as long:
//
//	benchstat -col /how new.txt
//
// # What there is
//
//	Bulk/<workload>/how=<level>                     every workload of package workloads, many operations at a time
//	Callers/locks=<n>/callers=<n>/how=<level>       concurrent sessions; one op is an acquire and its release
//	Deadlock/victims=<n>/how=<level>                one acquire after which so many clients are aborted
//	Deadlock/ring=<n>/how=<level>                   one acquire that closes a ring of so many clients
//	Memory/<kind>/how=<level>                       bytes kept of an idle lock, an idle client, a held lock
//	Durable/callers=<n>/how=<level>                 an engine with a journal, and the bare disk
//	ConsolePages/page=<name>                        the API calls behind a page of the console, with 100,000 held locks
//	ConsoleOverhead                                 the throughput that other clients lose to an open console
//	Storm/how=<level>                               how late grants are when 10,000 leases end within a second
//
// The levels are plain, a hand-written baseline (bench/internal/plain); inline, the state machine
// without child actors; and actors, the default. Bulk, Deadlock and Memory run the same plain
// operations at every level, and a test compares the results. Callers, Durable and Storm use client
// sessions on a live engine, so they have no plain level. Durable's baseline is the bare disk;
// TMPDIR must be on a real disk.
//
// The commands in faults, noisy, scale and peers test real server processes. docs/PERFORMANCE.md
// explains them and shows their results.
package bench
