//go:build linux

// Noisy measures how much one user can disturb another at the default quotas.
//
// Each attack runs in a separate process against fresh servers. The benchmark reports the victim's
// acquire latency and the servers' peak memory. It fails if the victim loses a job, the cluster
// holds an election, or the attack did not have its intended effect.
//
// The victim acquires 100 locks per second, starts new jobs and holds leases with a TTL of 3 s. Its
// latency counts from when each request was due. The last three columns describe the attack.
// "slow-readers" and "anonymous-idle" open many connections at once, which delays the victim's new
// connections. If that keeps all cores busy, new jobs can miss their deadline of 3 s, which counts
// as a failure. All attacks use HTTP/1.1 or its WebSockets.
//
// Usage:
//
//	go run ./bench/noisy [-attack REGEXP] [-members 3] [-- SERVE-FLAGS]
package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"github.com/leasekeeper/lkactor/bench/internal/harness"
	"github.com/leasekeeper/lkactor/bench/internal/report"
)

const (
	victimKey   = "the-api-key-of-the-benchmark-victim"
	attackerKey = "the-api-key-of-the-benchmark-attacker"
	authFile    = `users:
  victim:
    keys: ["sha256:%x"]
    roles: {"victim/": user, "": viewer}
  attacker:
    keys: ["sha256:%x"]
    roles: {"noisy/": user}
`
	// planVariable holds a plan in JSON, and makes this program the attacker.
	planVariable = "NOISY_PLAN"
)

var (
	pattern  = flag.String("attack", "", "run only the attacks that match this `regexp`")
	members  = flag.Int("members", 1, "number of servers")
	duration = flag.Duration("duration", 6*time.Second, "length of each attack, after its setup")
)

// A plan tells the attacker process what to do.
type plan struct {
	Attack    int // an index in attacks
	Endpoints []string
	Duration  time.Duration
}

func main() {
	if encoded := os.Getenv(planVariable); encoded != "" {
		attackerMain(encoded)
		return
	}
	harness.Main(run)
}

func run(ctx context.Context, binary string) (*report.Result, error) {
	selected, err := regexp.Compile(*pattern)
	if err != nil {
		return nil, fmt.Errorf("-attack: %w", err)
	}
	r := &report.Result{
		Name:    fmt.Sprint("noisy-", *members),
		Setup:   fmt.Sprintf("Servers: %d. Each attack lasts %v after its setup.", *members, *duration),
		Columns: []string{"Attack", "p99 ms", "Lost jobs", "Peak MiB", "Served", "Rejected", "Limits reached"},
		Chart:   &report.Chart{Title: "The victim's acquire latency during each attack", Columns: []int{1}},
	}
	var errs []error
	var names []string
	for i, a := range attacks {
		names = append(names, a.name)
		if selected.MatchString(a.name) && ctx.Err() == nil {
			if err := measure(ctx, binary, i, r); err != nil {
				errs = append(errs, fmt.Errorf("%s: %w", a.name, err))
			}
		}
	}
	if len(r.Rows)+len(errs) == 0 {
		return nil, fmt.Errorf("-attack matches none of %v", names)
	}
	return r, errors.Join(errs...)
}

// measure runs one attack and adds its row to r.
func measure(ctx context.Context, binary string, index int, r *report.Result) error {
	ctx, cancel := context.WithTimeout(ctx, *duration+2*harness.Timeout)
	defer cancel()
	path := filepath.Join(os.TempDir(), "auth.yaml")
	users := fmt.Appendf(nil, authFile, sha256.Sum256([]byte(victimKey)), sha256.Sum256([]byte(attackerKey)))
	if err := os.WriteFile(path, users, 0o600); err != nil {
		return err
	}

	cluster, err := harness.NewCluster(binary, *members, append(flag.Args(), "--auth-file", path)...)
	if err != nil {
		return err
	}
	defer cluster.Close()
	cluster.APIKey = victimKey
	if *members > 1 {
		dir, err := harness.NewCertificates(ctx, binary, cluster.Members)
		if err != nil {
			return err
		}
		cluster.SecurePeers(dir)
	}
	leader, err := cluster.Start(ctx)
	if err != nil {
		return err
	}
	before, err := cluster.Status(ctx, cluster.Members[leader])
	if err != nil {
		return err
	}

	// The victim uses only a follower, so that it shares the forwarding path with the attacker.
	follower := cluster.Members[(leader+1)%len(cluster.Members)]
	v, err := startVictim(ctx, binary, []string{follower.Endpoint})
	if err != nil {
		return err
	}
	attackPlan := plan{Attack: index, Endpoints: cluster.Endpoints(leader), Duration: *duration}
	t, attackErr := runAttacker(ctx, attackPlan)
	v.stop()
	peak, err := cluster.PeakMemory()
	after, statusErr := cluster.Status(ctx, cluster.Members[leader])
	if err := errors.Join(attackErr, err, statusErr); err != nil {
		return err
	}

	a := attacks[index]
	p99 := report.Percentile(v.latencies, 99)
	r.Add(a.name, p99, len(v.lost), peak, t.Setup+t.Served, t.rejected(), t.limitNames())
	log.Printf("%s: p50 %.0f ms, p99 %.0f ms, max %.0f ms, %d lost, %.0f MiB; attacker: %+v",
		a.name, report.Percentile(v.latencies, 50), p99, report.Percentile(v.latencies, 100), len(v.lost), peak, t)
	switch {
	case len(v.lost) > 0:
		return fmt.Errorf("the victim lost %d jobs, the first with: %w", len(v.lost), v.lost[0])
	case !after.LeaderSince.AsTime().Equal(before.LeaderSince.AsTime()):
		return errors.New("the attack caused an election")
	case t.Unexpected != "" || !a.landed(t):
		return fmt.Errorf("the attack did not land: %+v", t)
	}
	return nil
}

func runAttacker(ctx context.Context, p plan) (t tally, err error) {
	encoded, _ := json.Marshal(p) // cannot fail
	cmd := harness.Command(ctx, "/proc/self/exe")
	// A real attacker would not use the server's CPUs at all. This one gets at most one.
	cmd.Env = append(os.Environ(), planVariable+"="+string(encoded), "GOMAXPROCS=1")
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return t, fmt.Errorf("attacker: %w", err)
	}
	err = json.Unmarshal(out, &t)
	return t, err
}
