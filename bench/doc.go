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
// The commands in its subdirectories produce the figures in docs/internals/performance.md:
//
//	faults    checks a cluster for safety while members, links and disks fail
//	noisy     measures one user's latency while another attacks the server
//	peers     compares throughput, failover and fleets of jobs with etcd
//	scale     finds the limits on sessions, jobs, TTLs and the history
//
// # Reproducing the figures
//
// Use an idle Linux machine with TMPDIR on a real disk. -save stores the result in bench/results,
// and regenerates its table if the page has one. Figures in the page's text are not regenerated.
//
//	go run -C bench/peers . -save throughput    # or failover, idle, river, wrapper (needs etcdctl)
//	go run -C bench/peers . -save fleet         # or some scenarios: fleet herd overload
//	go run ./bench/scale -save ttl              # or sessions, jobs, history, replay, logs
//	go test ./bench -run '^$' -bench 'DAG|Deadlocks' -jobs 2000 -count 3
//	go test ./bench -run '^$' -bench Graph -max-tasks 100000 -count 3
//	go test -C actors/internal/integration/network -tags integration -v -timeout 30m \
//	  -run SafeTTL -ttl 6s,9s,12s,15s,18s -jobs 6 -runs 5 -loss 0.01
//	go run ./bench/noisy -save                  # -members 3 attacks a cluster
//	go run ./bench/faults -save -duration 30m
//	go test -tags integration ./bench -run '^$' -bench 'Backlog|Waiters|Running' -timeout 1h
//	go test -tags integration ./cmd/lkactor/e2e -run '^$' -bench Publish -benchtime 7x   # needs minio
//	go test -C actors/internal/integration -tags integration ./sqlstores -run '^$' \
//	  -bench 'Guard|Commit|File' -benchtime 100x -count 3
//	go test -C actors/internal/integration -tags integration ./sqlstores -run '^$' -count 3 \
//	  -timeout 1h -bench 'Submit|Idle|Page|Lead'
package bench
