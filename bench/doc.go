// Package bench has load benchmarks for schedulers, the embedded engine and plain logs, and a
// baseline of bare Proto.Actor actors. They need only Go:
//
//	go test -bench . ./bench
//
// Each benchmark's comment describes its workload and units. Rows with store=cluster run three
// members in one process, and divide the jobs evenly among them, except that DAG runs its whole
// graph through each member in turn. The work of DAG, Graph and Workflow is graph.Repeat, so their
// figures include no ledger. For a profile, use DAG or Jobs, because Scheduler and Workflow run
// their jobs in a child process.
//
// The integration tag adds Backlog, Waiters and Running, which take minutes and need about 4 GB of
// memory. With that tag, the package also measures what an open console costs a busy server:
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
