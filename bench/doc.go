// Package bench has load benchmarks for schedulers, the embedded engine and plain logs, and a
// baseline of bare Proto.Actor actors. They need only Go:
//
//	go test -bench . ./bench
//
// With the integration tag, it also measures what an open console costs a busy server:
//
//	go test -tags integration ./bench -run '^$' -bench Console -benchtime 200x
//
// The commands in its subdirectories produce the figures in docs/internals/performance.md, which
// explains how to run them:
//
//	faults    checks a cluster for safety while members, links and disks fail
//	noisy     measures one user's latency while another attacks the server
//	peers     compares throughput, failover and fleets of jobs with etcd
//	scale     finds the limits on sessions, jobs, TTLs and the history
package bench
